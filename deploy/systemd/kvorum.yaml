# One member of a three-member cluster. The keys are the flags of kvorum serve; see
# docs/reference/configuration.md.
name: a
data-dir: /var/lib/kvorum/data

listen-client-urls: http://10.0.0.1:2379,http://127.0.0.1:2379
advertise-client-urls: http://10.0.0.1:2379
listen-peer-urls: http://10.0.0.1:2380
initial-advertise-peer-urls: http://10.0.0.1:2380

# Identical on all three members. After the first start, membership is read from the data directory.
initial-cluster: a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380
initial-cluster-token: production

# These URLs are neither encrypted nor authenticated. "kvorum init" writes a secure configuration.

# Compact history older than the retention period automatically.
auto-compaction-mode: periodic
auto-compaction-retention: 1h
