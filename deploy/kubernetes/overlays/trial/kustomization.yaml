# For evaluation: runs unprivileged on any machine, with pod networking and a temporary disk.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
patches:
  - target: {kind: DaemonSet, name: edge}
    patch: |-
      - {op: remove, path: /spec/template/spec/hostNetwork}
      - {op: remove, path: /spec/template/spec/dnsPolicy}
      - {op: remove, path: /spec/template/spec/nodeSelector}
      - {op: remove, path: /spec/template/spec/initContainers}
      - {op: add, path: /spec/template/spec/securityContext/sysctls, value: [{name: net.ipv4.ip_unprivileged_port_start, value: "53"}]}
      - {op: replace, path: /spec/template/spec/volumes/0, value: {name: data, emptyDir: {sizeLimit: 20Gi}}}
