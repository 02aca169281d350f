# Allows clients from anywhere, cluster traffic between nodes, the admin listener from
# namespaces labelled edge-admin=true, and all egress. Most network plugins ignore this policy
# with hostNetwork, so put the same rules in the machine's firewall (docs/guides/production.md).
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: edge}
spec:
  podSelector: {matchLabels: {}}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: http, protocol: TCP}
        - {port: https, protocol: TCP}
        - {port: http3, protocol: UDP}
    - ports:
        - {port: dns, protocol: UDP}
        - {port: dns-tcp, protocol: TCP}
    - from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: edge}}
      ports:
        - {port: gossip, protocol: TCP}
        - {port: gossip-udp, protocol: UDP}
    - from:
        - namespaceSelector: {matchLabels: {edge-admin: "true"}}
      ports:
        - {port: admin, protocol: TCP}
