# Recording rules. alerts.yaml depends on them.
groups:
  - name: edge
    interval: 30s
    rules:
      - record: edge:requests:rate5m
        expr: sum by (instance) (rate(edge_requests_total[5m]))
      - record: edge:hit_ratio:rate5m
        expr: |
          sum by (instance) (rate(edge_requests_total{outcome="hit"}[5m]))
            / sum by (instance) (rate(edge_requests_total{outcome!="none"}[5m]))
      - record: edge:errors:ratio_rate5m
        expr: |
          sum by (instance) (rate(edge_responses_total{status="5xx"}[5m]))
            / sum by (instance) (rate(edge_responses_total[5m]))
      - record: edge:origin_errors:ratio_rate5m
        expr: |
          sum by (instance, origin) (rate(edge_origin_errors_total[5m]))
            / sum by (instance, origin) (rate(edge_origin_requests_total[5m]))
      - record: edge:request_duration_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (instance, outcome, le) (rate(edge_request_duration_seconds_bucket[5m])))
      - record: edge:body_bytes:rate5m
        expr: sum by (instance) (rate(edge_response_body_bytes_total[5m]))
