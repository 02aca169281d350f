# An overlay for deploy/kubernetes, created by edge init. Review it with
#
#   kubectl kustomize . | less
#
# and apply it with kubectl apply -k .
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: edge
resources:
  - {{printf "%q" .Base}}
patches:
  # The image. A machine pulls it only if it does not have it, so give each version its own tag.
  - target: {kind: DaemonSet|StatefulSet, name: edge}
    patch: |-
{{- if .Image}}
      - {op: add, path: /spec/template/spec/containers/0/image, value: {{printf "%q" .Image}}}
{{- else}}
      # - {op: add, path: /spec/template/spec/containers/0/image, value: "registry.example.com/edge:1.0"}
{{- end}}
      - {op: add, path: /spec/template/spec/containers/0/imagePullPolicy, value: IfNotPresent}
configMapGenerator:
  - name: edge
    files: [edge.yaml]
secretGenerator:
  - name: edge
    files: [cluster.secret, admin.token]
