# The edge section of prometheus.yml, for one node. The token needs the read scope:
#   edge token new prometheus --scope read
# For a cluster, the Ansible role adapts this file: docs/guides/monitoring.md.
rule_files: [rules.yaml, alerts.yaml]
scrape_configs:
  - job_name: edge
    scrape_interval: 15s
    authorization: {credentials_file: /etc/prometheus/edge.token}
    static_configs:
      - targets: ["127.0.0.1:8081"]
