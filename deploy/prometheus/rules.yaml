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
      # Alerts look up a node's name here. It is kept for a day after the node stops. The default name is left out.
      - record: edge:node:info
        expr: edge_node_info{node!="edge"} or on (instance) last_over_time(edge_node_info{node!="edge"}[1d])

      # The requests of each host that reached the cache, and the hits among them.
      - record: edge:host_lookups:rate5m
        expr: sum by (host) (rate(edge_requests_total{host!="",outcome!="none"}[5m]))
      - record: edge:host_hits:rate5m
        expr: sum by (host) (rate(edge_requests_total{host!="",outcome="hit"}[5m])) or 0 * edge:host_lookups:rate5m
      # The other requests by reason: a token of docs/guides/not-cached.md, 5xx, or cacheable-miss for the rest.
      - record: edge:host_uncached:rate5m
        expr: |
          sum by (host, reason) (rate(edge_uncacheable_responses_total[5m]))
            or label_replace(sum by (host) (rate(edge_host_errors_total{host!=""}[5m])), "reason", "5xx", "", "")
      - record: edge:host_misses:rate5m
        expr: |
          edge:host_uncached:rate5m or label_replace(
            clamp_min(edge:host_lookups:rate5m - edge:host_hits:rate5m
              - (sum by (host) (edge:host_uncached:rate5m) or 0 * edge:host_lookups:rate5m), 0),
            "reason", "cacheable-miss", "", "")
      # How far the hit ratio is below that of the last day, and how far each reason's share is above.
      - record: edge:host_hit_ratio:drop1d
        expr: |
          sum_over_time(edge:host_hits:rate5m[1d]) / sum_over_time(edge:host_lookups:rate5m[1d])
            - edge:host_hits:rate5m / edge:host_lookups:rate5m
      - record: edge:host_miss_ratio:rise1d
        expr: |
          edge:host_misses:rate5m / on (host) group_left edge:host_lookups:rate5m
            - sum_over_time(edge:host_misses:rate5m[1d]) / on (host) group_left sum_over_time(edge:host_lookups:rate5m[1d])
      # The share of requests that miss beyond each reason's mean rate of the last day.
      - record: edge:host_miss_ratio:excess1d
        expr: |
          sum by (host) (clamp_min(edge:host_misses:rate5m
            - sum_over_time(edge:host_misses:rate5m[1d]) / on (host) group_left count_over_time(edge:host_lookups:rate5m[1d]), 0))
            / edge:host_lookups:rate5m
