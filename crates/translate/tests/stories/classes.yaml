story: The class comes from the field, then the annotation, then the default class; other controllers' classes are ignored.
services: {demo/web: [10.0.0.1]}
objects:
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: foreign}, spec: {controller: example.com/other}}
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: ours}, spec: {controller: scalws.io/ingress-controller}}
ingresses:
- {name: demo/field, class: ours, rules: [field.x.io / Prefix web:80]}
- {name: demo/legacy, class: null, annotations: {kubernetes.io/ingress.class: nginx}, rules: [legacy.x.io / Prefix web:80]}
- {name: demo/legacy-ours, class: null, annotations: {kubernetes.io/ingress.class: ours}, rules: [legacy-ours.x.io / Prefix web:80]}
- {name: demo/both, class: foreign, annotations: {kubernetes.io/ingress.class: nginx}, rules: [both.x.io / Prefix web:80]}
- {name: demo/empty, class: null, annotations: {kubernetes.io/ingress.class: ""}, rules: [empty.x.io / Prefix web:80]}
- {name: demo/none, class: null, rules: [none.x.io / Prefix web:80]}
- {name: demo/missing, class: missing, rules: [missing.x.io / Prefix web:80]}
expect:
  served: {Ingress/demo/field: Full, Ingress/demo/legacy: Full, Ingress/demo/legacy-ours: Full}
