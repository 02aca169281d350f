# An overlay for deploy/kubernetes/base, created by edge init. Review it with
#
#   kubectl kustomize . | less
#
# and apply it with kubectl apply -k .
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: edge
resources:
  - {{.Base}}
configMapGenerator:
  - name: edge
    files: [edge.yaml]
secretGenerator:
  - name: edge
    files: [cluster.secret, admin.token]
