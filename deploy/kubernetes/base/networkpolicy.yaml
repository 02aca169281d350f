# Clients from anywhere, nodes from each other, and out to anywhere. Most network
# plugins apply it to pods with their own addresses alone: with hostNetwork the
# machine's firewall must say the same (docs/guides/production.md).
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
        - {port: dns, protocol: UDP}
        - {port: dns-tcp, protocol: TCP}
    - from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: edge}}
      ports:
        - {port: gossip, protocol: TCP}
        - {port: gossip-udp, protocol: UDP}
