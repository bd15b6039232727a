apiVersion: 1
providers:
  - name: Keelson
    type: file
    options:
      path: /etc/grafana/dashboards
