# The edge section of prometheus.yml. The token needs the read scope:
#   edge token new prometheus --scope read
rule_files: [rules.yaml, alerts.yaml]
scrape_configs:
  - job_name: edge
    authorization: {credentials_file: /etc/prometheus/edge.token}
    static_configs:
      - targets: ["127.0.0.1:8081"]
