apiVersion: 1
providers:
  - name: Ringlog
    type: file
    options:
      path: /etc/grafana/dashboards
