apiVersion: v2
name: scalws
description: ScalWS Controller with one fleet of proxies. Requires the scalws-crds chart.
type: application
version: 0.3.0
appVersion: 0.3.0
# preStop sleep is on by default since 1.30, and the sysctl for low ports is safe since 1.22.
kubeVersion: ">=1.31.0-0"
