# One namespace per team. A host belongs to the namespace of its oldest Ingress.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: Namespace
metadata:
  name: blog
