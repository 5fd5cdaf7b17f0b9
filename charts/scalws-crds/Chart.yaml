apiVersion: v2
name: scalws-crds
description: The ProxyFleet, ProxyFleetTemplate and RoutePolicy CRDs. Install and upgrade them before the scalws chart. The Gateway API CRDs are not included.
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.31.0-0"
