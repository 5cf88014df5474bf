# Prometheus for a cluster on three machines. The board and the alerts find stores and schedulers by the names of these
# jobs. With TLS, each job needs the lines below it, and a client's certificate.
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: shoal-store
    static_configs:
      - targets: ["10.0.0.1:20180", "10.0.0.2:20180", "10.0.0.3:20180"]
    # scheme: https
    # tls_config: {ca_file: ca.pem, cert_file: client.pem, key_file: client.key}

  - job_name: shoal-scheduler
    static_configs:
      - targets: ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]
    # scheme: https
    # tls_config: {ca_file: ca.pem, cert_file: client.pem, key_file: client.key}

  # If you run HTTP gateways:
  # - job_name: shoal-http
  #   static_configs:
  #     - targets: ["10.0.0.1:8379", "10.0.0.2:8379", "10.0.0.3:8379"]
