# docs/guides/ansible.md describes these variables.
edge_group: edge
edge_package: ""
edge_config: edge.yaml
edge_files: []
edge_sites: ""
edge_urls: []
edge_public: []
edge_site: ""
edge_place: {}
edge_cluster: {}
edge_prometheus: ""
edge_batch: "{{ [groups[edge_group] | length // 4, 1] | max }}"
edge_canary_seconds: 10
edge_timeout_seconds: 60

# Faster, and keeps secrets out of temporary files.
ansible_pipelining: true
