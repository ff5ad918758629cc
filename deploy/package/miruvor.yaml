# Configuration of miruvor-pd, miruvor-kvnode and miruvor-router. Each key is a flag:
# see `man miruvor-kvnode`. Restart a daemon after a change.
#
# This is a cluster of ONE machine, with one copy of the data, on 127.0.0.1.
# For three machines, start nothing and run `miructl cluster init`: see docs/operations/deploy.md.

tls-ca: /etc/miruvor/certs/ca.pem
tls-cert: /etc/miruvor/certs/node.pem
tls-key: /etc/miruvor/certs/node.key
# Only processes of the cluster may call stores and etcd.
tls-require-role: true
# A client with a password or token needs no certificate.
tls-client-auth: optional

# The daemons share the machine's memory, and leave the rest to the system and its page cache.
pd:
  addr: 127.0.0.1:7510
  memory: 10%
  # The next three apply only when the cluster is created.
  admin-password-file: /etc/miruvor/admin-password
  initial-stores: 1 # one copy of the data; remove this line for three
  raft-log: disk # one copy syncs once per write either way, and this needs no tmpfs

kvnode:
  addr: 127.0.0.1:7610
  memory: 50%
  pd: [127.0.0.1:7510]

router:
  addr: 127.0.0.1:7400
  redis-addr: 127.0.0.1:7401
  http-addr: 127.0.0.1:7402
  sentinel-addr: 127.0.0.1:7404
  sentinel-replica-addr: 127.0.0.1:7405
  sentinel-master-addr: 127.0.0.1:7406
  # etcd's API is off, because an etcd on this machine may have its port.
  # etcd-addr: 127.0.0.1:2379
  memory: 25%
  pd: [127.0.0.1:7510]
