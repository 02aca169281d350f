# edge behind a load balancer: a StatefulSet with a volume for each pod, which Pod Security
# "restricted" admits. To build on it: edge init --shape kubernetes --base ../service
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - statefulset.yaml
  - services.yaml
  - disruptionbudget.yaml
labels:
  - pairs: {app.kubernetes.io/name: edge}
    includeSelectors: true
patches:
  - patch: |-
      $patch: delete
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: edge}
  # These pods serve no DNS.
  - target: {kind: NetworkPolicy, name: edge}
    patch: |-
      - {op: test, path: /spec/ingress/1/ports/0/port, value: dns}
      - {op: remove, path: /spec/ingress/1}
