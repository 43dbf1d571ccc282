global:
  scrape_interval: 1s
scrape_configs:
  - job_name: web
    consul_sd_configs:
      - server: 127.0.0.1:8500
        services: [web]
        refresh_interval: 1s
    relabel_configs:
      # Consul lists those that are ill, too.
      - source_labels: [__meta_consul_health]
        regex: critical
        action: drop
