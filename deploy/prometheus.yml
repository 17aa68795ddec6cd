# Scrape configuration for Synod brokers; merge it into your Prometheus configuration.
rule_files:
  - alerts.yml

scrape_configs:
  - job_name: synod
    scrape_interval: 15s
    static_configs:
      - targets: ["127.0.0.1:9644"]
