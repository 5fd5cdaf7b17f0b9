# One namespace per team. A host belongs to the namespace that claimed it first.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: Namespace
metadata:
  name: blog
