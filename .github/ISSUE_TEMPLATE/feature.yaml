name: Feature request
description: Something that you cannot do with ScalWS.
labels: [enhancement]
body:
  - type: textarea
    attributes:
      label: What do you need to do, and why?
    validations: {required: true}
  - type: textarea
    attributes:
      label: How do you do it today?
      description: For example, the annotation, snippet or policy of another implementation.
