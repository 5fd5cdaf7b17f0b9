# In a cluster, the chart creates this class. `scalwsctl up` has only the GatewayClass of the same name.
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: scalws}
spec: {controller: scalws.io/ingress-controller}
