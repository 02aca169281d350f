# For clients.
apiVersion: v1
kind: Service
metadata: {name: edge}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local # preserves the client's address
  selector: {}
  ports:
    - {name: http, port: 80, targetPort: http, protocol: TCP}
    - {name: https, port: 443, targetPort: https, protocol: TCP}
    - {name: http3, port: 443, targetPort: http3, protocol: UDP}
---
# For purges and publishing from inside the cluster. Any pod accepts them.
apiVersion: v1
kind: Service
metadata: {name: edge-admin}
spec:
  selector: {}
  ports:
    - {name: admin, port: 8081, targetPort: admin, protocol: TCP}
