module github.com/shoal-kv/shoal/tools/bench/shares

go 1.27.0

require golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
