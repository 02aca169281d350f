# Resources of every installation. An overlay adds the configuration (a ConfigMap "edge"
# with edge.yaml) and the secrets (a Secret "edge" with cluster.secret and
# admin.token): edge init --shape kubernetes writes one.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - serviceaccount.yaml
  - daemonset.yaml
  - gossip.yaml
  - networkpolicy.yaml
labels:
  - pairs: {app.kubernetes.io/name: edge}
    includeSelectors: true
