apiVersion: v1
kind: ServiceAccount
metadata: {name: edge}
automountServiceAccountToken: false # edge does not use the Kubernetes API
