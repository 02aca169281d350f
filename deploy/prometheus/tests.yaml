# promtool test rules tests.yaml
rule_files: [rules.yaml, alerts.yaml]
evaluation_interval: 30s
tests:
  - name: ratios
    interval: 30s
    input_series:
      - {series: 'edge_requests_total{instance="a",host="h",protocol="h2",outcome="hit"}', values: "0+90x40"}
      - {series: 'edge_requests_total{instance="a",host="h",protocol="h2",outcome="uri-miss"}', values: "0+10x40"}
      - {series: 'edge_requests_total{instance="a",host="h",protocol="h2",outcome="none"}', values: "0+50x40"}
      - {series: 'edge_responses_total{instance="a",protocol="h2",status="2xx"}', values: "0+90x40"}
      - {series: 'edge_responses_total{instance="a",protocol="h2",status="5xx"}', values: "0+10x40"}
      - {series: 'edge_response_body_bytes_total{instance="a",protocol="h1"}', values: "0+3000x40"}
      - {series: 'edge_response_body_bytes_total{instance="a",protocol="h2"}', values: "0+6000x40"}
      - {series: 'edge_request_duration_seconds_bucket{instance="a",outcome="hit",le="0.1"}', values: "0+98x40"}
      - {series: 'edge_request_duration_seconds_bucket{instance="a",outcome="hit",le="0.5"}', values: "0+100x40"}
      - {series: 'edge_request_duration_seconds_bucket{instance="a",outcome="hit",le="+Inf"}', values: "0+100x40"}
    promql_expr_test:
      - expr: round(edge:requests:rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 5}]
      - expr: round(edge:body_bytes:rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 300}]
      - expr: round(edge:request_duration_seconds:p99_rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a",outcome="hit"}', value: 0.3}]
      - expr: round(edge:hit_ratio:rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 0.9}]
      - expr: round(edge:errors:ratio_rate5m, 0.001)
        eval_time: 15m
        exp_samples: [{labels: '{instance="a"}', value: 0.1}]
    alert_rule_test:
      - alertname: EdgeErrors
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "10% of the responses of a are errors"}
  - name: a node that is gone, and one that is drained
    interval: 30s
    input_series:
      - {series: 'up{job="edge",instance="a"}', values: "1x4 0x40"}
      - {series: 'edge_ready{instance="b"}', values: "0x60"}
    alert_rule_test:
      - alertname: EdgeDown
        eval_time: 2m
        exp_alerts: []
      - alertname: EdgeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, job: edge}
            exp_annotations: {summary: "a does not respond on its admin listener"}
      - alertname: EdgeNotReady
        eval_time: 10m
        exp_alerts: []
      - alertname: EdgeNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "b has not been ready for 15 minutes: check whether it was left drained"}
  - name: an origin that fails, one that does not
    interval: 30s
    input_series:
      - {series: 'edge_origin_requests_total{instance="a",origin="web"}', values: "0+10x40"}
      - {series: 'edge_origin_errors_total{instance="a",origin="web",kind="connect"}', values: "0+5x40"}
      - {series: 'edge_origin_requests_total{instance="a",origin="api"}', values: "0+10x40"}
      - {series: 'edge_origin_errors_total{instance="a",origin="api",kind="connect"}', values: "0+1x40"}
    promql_expr_test:
      - expr: round(edge:origin_errors:ratio_rate5m, 0.001)
        eval_time: 15m
        exp_samples:
          - {labels: '{instance="a",origin="api"}', value: 0.1}
          - {labels: '{instance="a",origin="web"}', value: 0.5}
    alert_rule_test:
      - alertname: EdgeOriginFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, origin: web}
            exp_annotations: {summary: "50% of the requests of a to origin web fail"}
  - name: problems that a node reports
    interval: 1m
    input_series:
      - {series: 'edge_problems{instance="a",code="host-most-5xx",level="critical"}', values: "1x20"}
      - {series: 'edge_problems{instance="a",code="origin-down",level="critical"}', values: "0x20"}
      - {series: 'edge_problems{instance="a",code="node-unreachable",level="degraded"}', values: "2x20"}
      - {series: 'edge_problems{instance="a",code="reload-refused",level="warning"}', values: "1x20"}
      # A restart, and a scanner's single request.
      - {series: 'edge_problems{instance="b",code="cache-fenced",level="degraded"}', values: "_ _ 1 stale"}
      - {series: 'edge_problems{instance="b",code="requests-refused-header-bytes",level="warning"}', values: "_ _ _ _ 1 1 1 stale"}
    alert_rule_test:
      - alertname: EdgeProblem
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, code: host-most-5xx, level: critical}
            exp_annotations: {summary: "a reports host-most-5xx: see edge status"}
          - exp_labels: {severity: warning, instance: a, code: node-unreachable, level: degraded}
            exp_annotations: {summary: "a reports node-unreachable: see edge status"}
      - alertname: EdgeWarning
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, code: reload-refused, level: warning}
            exp_annotations: {summary: "a reports reload-refused: see edge status"}
  - name: a host that fails half of its requests, and one that fails some for a minute
    interval: 30s
    input_series:
      - {series: 'edge_problems{instance="a",code="host-most-5xx",level="critical"}', values: "0 1 1 0 1 0 0 1 1 0 1 0 1"}
      - {series: 'edge_problems{instance="a",code="host-some-5xx",level="warning"}', values: "1 stale _ 1 stale 1 1 stale _ 1 stale 1 stale"}
      - {series: 'edge_problems{instance="b",code="host-some-5xx",level="warning"}', values: "1 1 1 stale"}
    alert_rule_test:
      - alertname: EdgeWarning
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, code: host-some-5xx, level: warning}
            exp_annotations: {summary: "a reports host-some-5xx: see edge status"}
  - name: single events
    interval: 1m
    input_series:
      - {series: 'edge_purge_not_durable_total{instance="a"}', values: "0x5 1x15"}
      - {series: 'edge_panics_total{instance="a"}', values: "0x20"}
    alert_rule_test:
      - alertname: EdgePurgeNotDurable
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a could not write purges to its log: a restart may undo them"}
      - alertname: EdgePanics
        eval_time: 10m
        exp_alerts: []
  - name: published files on a failing disk
    interval: 1m
    input_series:
      - {series: 'edge_publish_damaged_files_total{instance="a"}', values: "0x5 1x15"}
      - {series: 'edge_publish_read_errors_total{instance="b"}', values: "0x5 3x15"}
      - {series: 'edge_publish_read_errors_total{instance="c"}', values: "3x20"}
    alert_rule_test:
      - alertname: EdgePublishedFilesDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a found damaged or unreadable published files: check its disk"}
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "b found damaged or unreadable published files: check its disk"}
  - name: a partitioned cluster
    interval: 1m
    input_series:
      - {series: 'edge_purge_converging{instance="a"}', values: "2x20"}
    alert_rule_test:
      - alertname: EdgePurgesNotConverging
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "2 purges created on a are not confirmed on all nodes"}
  - name: hit ratios that change after two hours
    interval: 1m
    input_series:
      # A deploy adds a cookie. More requests bypass the cache, but they always did.
      - {series: 'edge_requests_total{instance="a",host="cookie",outcome="hit"}', values: "0+240x120 28800+0x40"}
      - {series: 'edge_requests_total{instance="a",host="cookie",outcome="uri-miss"}', values: "0+360x120 43800+600x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="cookie",reason="bypass"}', values: "0+360x120 43560+360x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="cookie",reason="set-cookie"}', values: "_x120 240+240x40"}
      # The origin fails.
      - {series: 'edge_requests_total{instance="a",host="errors",outcome="hit"}', values: "0+540x120 64860+60x40"}
      - {series: 'edge_requests_total{instance="a",host="errors",outcome="uri-miss"}', values: "0+60x120 7740+540x40"}
      - {series: 'edge_host_errors_total{instance="a",host="errors"}', values: "0+0x120 480+480x40"}
      # Cacheable responses miss, as after a purge.
      - {series: 'edge_requests_total{instance="a",host="purged",outcome="hit"}', values: "0+540x120 65040+240x40"}
      - {series: 'edge_requests_total{instance="a",host="purged",outcome="uri-miss"}', values: "0+60x120 7560+360x40"}
      # No alert: little traffic, a small drop, never a hit, a short drop.
      - {series: 'edge_requests_total{instance="a",host="quiet",outcome="hit"}', values: "0+30x120 3600+0x40"}
      - {series: 'edge_requests_total{instance="a",host="quiet",outcome="uri-miss"}', values: "0+0x120 30+30x40"}
      - {series: 'edge_requests_total{instance="a",host="small",outcome="hit"}', values: "0+540x120 65280+480x40"}
      - {series: 'edge_requests_total{instance="a",host="small",outcome="uri-miss"}', values: "0+60x120 7320+120x40"}
      - {series: 'edge_requests_total{instance="a",host="api",outcome="uri-miss"}', values: "0+600x120 72600+600x40"}
      - {series: 'edge_requests_total{instance="a",host="short",outcome="hit"}', values: "0+600x120 72000x4 72600+600x35"}
      - {series: 'edge_requests_total{instance="a",host="short",outcome="uri-miss"}', values: "0x120 600+600x4 3000x35"}
    promql_expr_test:
      - expr: round(edge:host_lookups:rate5m{host="api"}, 0.001)
        eval_time: 150m
        exp_samples: [{labels: '{host="api"}', value: 10}]
      - expr: round(edge:host_hits:rate5m{host="api"}, 0.001)
        eval_time: 150m
        exp_samples: [{labels: '{host="api"}', value: 0}]
      - expr: round(edge:host_uncached:rate5m{host="cookie"})
        eval_time: 150m
        exp_samples: [{labels: '{host="cookie",reason="bypass"}', value: 6}, {labels: '{host="cookie",reason="set-cookie"}', value: 4}]
      - expr: round(edge:host_misses:rate5m{host="errors"})
        eval_time: 150m
        exp_samples: [{labels: '{host="errors",reason="5xx"}', value: 8}, {labels: '{host="errors",reason="cacheable-miss"}', value: 1}]
      - expr: round(100 * edge:host_hit_ratio:drop1d{host="small"})
        eval_time: 150m
        exp_samples: [{labels: '{host="small"}', value: 8}]
      - expr: round(100 * edge:host_miss_ratio:rise1d{host="cookie",reason="bypass"}) == bool 0
        eval_time: 150m
        exp_samples: [{labels: '{host="cookie",reason="bypass"}', value: 1}]
    alert_rule_test:
      - alertname: EdgeHitRatioDropped
        eval_time: 130m
        exp_alerts: []
      - alertname: EdgeHitRatioDropped
        eval_time: 145m
        exp_alerts:
          - exp_labels: {severity: warning, host: cookie}
            exp_annotations: {summary: "the hit ratio of cookie is 34 points below that of the last day, mostly because of set-cookie"}
          - exp_labels: {severity: warning, host: errors}
            exp_annotations: {summary: "the hit ratio of errors is 67 points below that of the last day, mostly because of 5xx"}
          - exp_labels: {severity: warning, host: purged}
            exp_annotations: {summary: "the hit ratio of purged is 42 points below that of the last day, mostly because of cacheable-miss"}
  - name: quiet nights, a restart, a new host and one node of three
    interval: 1m
    input_series:
      # At night, 100 requests a second become 2. More responses expire unused, and a monitor's 0.5 stay uncacheable.
      - {series: 'edge_requests_total{instance="a",host="night",outcome="hit"}', values: "0+5700x120 684045+45x40"}
      - {series: 'edge_requests_total{instance="a",host="night",outcome="uri-miss"}', values: "0+300x120 36075+75x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="night",reason="no-store"}', values: "0+30x161"}
      # The same night, but a deploy adds a cookie.
      - {series: 'edge_requests_total{instance="a",host="deploy",outcome="hit"}', values: "0+5700x120 684000x40"}
      - {series: 'edge_requests_total{instance="a",host="deploy",outcome="uri-miss"}', values: "0+300x120 36120+120x40"}
      - {series: 'edge_uncacheable_responses_total{instance="a",host="deploy",reason="set-cookie"}', values: "_x121 120+120x40"}
      # The counters start again.
      - {series: 'edge_requests_total{instance="a",host="restart",outcome="hit"}', values: "0+540x120 _ 0+540x40"}
      - {series: 'edge_requests_total{instance="a",host="restart",outcome="uri-miss"}', values: "0+60x120 _ 300+60x40"}
      # The cache fills.
      - {series: 'edge_requests_total{instance="a",host="new",outcome="hit"}', values: "_x120 0+540x40"}
      - {series: 'edge_requests_total{instance="a",host="new",outcome="uri-miss"}', values: "_x110 0+600x10 6060+60x40"}
      # One node of three stores nothing.
      - {series: 'edge_requests_total{instance="a",host="third",outcome="hit"}', values: "0+600x161"}
      - {series: 'edge_requests_total{instance="b",host="third",outcome="hit"}', values: "0+600x161"}
      - {series: 'edge_requests_total{instance="c",host="third",outcome="hit"}', values: "0+600x120 72000x40"}
      - {series: 'edge_requests_total{instance="c",host="third",outcome="uri-miss"}', values: "0x120 600+600x40"}
      - {series: 'edge_uncacheable_responses_total{instance="c",host="third",reason="store-full"}', values: "_x121 600+600x40"}
    promql_expr_test:
      - expr: edge:host_miss_ratio:excess1d{host="night"} < bool 0.01
        eval_time: 145m
        exp_samples: [{labels: '{host="night"}', value: 1}]
    alert_rule_test:
      - alertname: EdgeHitRatioDropped
        eval_time: 145m
        exp_alerts:
          - exp_labels: {severity: warning, host: deploy}
            exp_annotations: {summary: "the hit ratio of deploy is 95 points below that of the last day, mostly because of set-cookie"}
          - exp_labels: {severity: warning, host: third}
            exp_annotations: {summary: "the hit ratio of third is 28 points below that of the last day, mostly because of store-full"}
  - name: alerts name the node
    interval: 1m
    input_series:
      - {series: 'up{job="edge",instance="10.0.0.3:8081"}', values: "1x4 0x60"}
      - {series: 'edge_node_info{instance="10.0.0.3:8081",node="sin-1"}', values: "1x4 stale"}
      - {series: 'edge_node_info{instance="10.0.0.1:8081",node="fra-1"}', values: "1x60"}
      - {series: 'edge_purge_converging{instance="10.0.0.1:8081"}', values: "2x60"}
      - {series: 'edge_cluster_member_unreachable{instance="10.0.0.1:8081",member="fra-1"}', values: "0x60"}
      - {series: 'edge_cluster_member_unreachable{instance="10.0.0.1:8081",member="sin-1"}', values: "1x40 0x20"}
      - {series: 'edge_cluster_member_unreachable{instance="10.0.0.1:8081",member="iad-1"}', values: "1x40 0x20"}
    promql_expr_test:
      - expr: count(edge:node:info)
        eval_time: 30m
        exp_samples: [{value: 2}]
    alert_rule_test:
      - alertname: EdgeDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "10.0.0.3:8081", job: edge}
            exp_annotations: {summary: "sin-1 does not respond on its admin listener"}
      - alertname: EdgePurgesNotConverging
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: "10.0.0.1:8081"}
            exp_annotations: {summary: "2 purges created on fra-1 are not confirmed on all nodes; it cannot reach iad-1, sin-1"}
