global:
  scrape_interval: 5s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: ringlog
    static_configs:
      - targets: ["broker1:9644", "broker2:9644", "broker3:9644"]
