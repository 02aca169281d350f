# A larger cache, on a disk mounted at /mnt/edge, and a higher pod priority. To build on this overlay:
# edge init --shape kubernetes --base ../overlays/production
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../../base]
images:
  - {name: edge, newName: registry.example.com/edge, newTag: latest}
patches:
  - target: {kind: DaemonSet, name: edge}
    patch: |-
      - {op: add, path: /spec/template/spec/priorityClassName, value: system-node-critical}
      - {op: replace, path: /spec/template/spec/containers/0/resources, value: {requests: {cpu: "2", memory: 8Gi}, limits: {memory: 8Gi}}}
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: EDGE_MEMORY, value: 4GiB}}
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: EDGE_DISK, value: 100GiB}}
      - {op: replace, path: /spec/template/spec/volumes/0, value: {name: data, hostPath: {path: /mnt/edge, type: Directory}}}
