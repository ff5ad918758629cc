# What the clients for Go, Python and Node.js must all do. make sdk-test runs each case against a real cluster
# with TLS and users, behind two proxies that the client takes for two routers.
#
# A step is one of:
#   call   goes to the client's driver; the result must contain want. "by: go" uses a Go client without a proxy.
#          "until" repeats it until want holds, and "start" lets it run until the step "do: join".
#   fault  arms the proxies; tools/lab/e2e/sdk_proxy_test.go describes each
#   ctl    runs miructl
#   do     fill writes count keys, seen expects them from the calls of next, split splits a shard,
#          save writes a value to $file, connections expects count open ones at $balancer (a TCP proxy),
#          failed-over expects that the attempts to connect there did not wait for each other,
#          first expects the value as the first event from next,
#          hold keeps back the answers to the gets of a key and to the scans with that prefix, until release
#
# @ stands for a prefix of the case's own. $version, $token and $out are the last version, resume token and
# output of miructl. Each case begins connected, as a user who may read and write. A case with "everywhere" runs
# over all shards, within one {tag}, and in both kinds of namespace, as a user who gives only a token.
#
# "in" names the transaction or snapshot in which a call runs. list returns a whole scan, or leaves its loop after
# count records. The function of transact runs ops. Its first count runs then apply meddle outside the transaction,
# and with "raise" they throw. seats runs count transactions that each add a key if the prefix has fewer than limit.
# move is a transaction that gives the values of the prefix to the key, deletes the originals, and checks no type.
# tallies runs count transactions that each read and add a key of their own under the prefix, and increment the key.
#
# "as" names a call of a transaction that the driver makes without waiting for it, until "call: result" with "of".
# Go makes such calls in turn and has no answer held back, so it shows what the other clients must give.

- name: put, get and delete
  steps:
    - {call: get, key: "@k", want: {found: false}}
    - {call: put, key: "@kü", value: "größe ✓", want: {applied: true}}
    - {call: get, key: "@kü", want: {found: true, value: "größe ✓", version: $version, expires: false}}
    - {call: get, key: "@kü", by: go, want: {value: "größe ✓", version: $version}}
    - {call: put, key: "@kü", value: "", previous: true, want: {previous: "größe ✓"}}
    - {call: get, key: "@kü", want: {found: true, value: ""}}
    - {call: delete, key: "@kü", want: {existed: true}}
    - {call: delete, key: "@kü", want: {existed: false}}
    - {call: put, key: "", value: v, want: {error: refused .*}}

- name: conditions
  steps:
    - {call: put, key: "@k", value: a, when: present, want: {applied: false}}
    - {call: put, key: "@k", value: a, when: absent, want: {applied: true}}
    - {call: put, key: "@k", value: b, when: version $version, want: {applied: true}}
    - {call: put, key: "@k", value: c, when: absent, want: {applied: false, previous: b}}
    - {call: put, key: "@k", value: c, when: version 1, want: {applied: false}}
    - {call: delete, key: "@k", when: "value ", want: {applied: false}}
    - {call: delete, key: "@k", when: value b, want: {applied: true}}

- name: a condition on version 0 fails, whether or not the key exists
  steps:
    - {call: put, key: "@k", value: a, when: version 0, want: {applied: false}}
    - {call: txn, compare: {"@k": version 0}, failure: [{call: put, key: "@k", value: b}], want: {succeeded: false, applied: true}}
    - {call: put, key: "@k", value: c, when: version 0, want: {applied: false, previous: b}}
    - {call: delete, key: "@k", when: version 0, want: {applied: false}}
    - call: batch_write
      ops: [{call: put, key: "@k", value: c, when: version 0}, {call: put, key: "@other", value: c}]
      want: {outcomes: [{applied: false}, {applied: true}]}
    - {call: txn, success: [{call: delete, key: "@other"}, {call: delete, key: "@k", when: version 0}], want: {error: refused INVALID_ARGUMENT, unmet: true}}
    - {call: batch_get, keys: ["@k", "@other"], want: {values: [b, c]}}

- name: TTLs
  steps:
    - {call: put, key: "@k", value: a, ttl_ms: 600000}
    - {call: put, key: "@k", value: b, keep_ttl: true}
    - {call: get, key: "@k", want: {value: b, expires: true}}
    - {call: expire, key: "@k", want: {applied: true}}
    - {call: get, key: "@k", want: {expires: false}}
    - {call: expire, key: "@k", ttl_ms: 1}
    - {call: get, key: "@k", until: true, want: {found: false}}

- name: increments have 64 bits
  steps:
    - {call: increment, key: "@n", delta: "-3", want: {sum: "-3"}}
    - {call: increment, key: "@n", delta: "9223372036854775807", want: {sum: "9223372036854775804"}}
    - {call: increment, key: "@n", delta: "4", want: {error: refused OVERFLOW}}

- name: batches
  steps:
    - call: batch_write
      ops: [{call: put, key: "@a", value: x}, {call: increment, key: "@a", delta: "1"}, {call: increment, key: "@b", delta: "2"}]
      want: {outcomes: [{applied: true}, {error: refused NOT_AN_INTEGER}, {sum: "2"}]}
    - {call: batch_get, keys: ["@b", "@none", "@a"], want: {values: ["2", null, x]}}
    - {call: batch_get, keys: ["@b", "@none", "@a"], one_moment: true, want: {values: ["2", null, x]}}

- name: a transaction takes one branch, or rolls back
  steps:
    - call: txn
      compare: {"@a": absent, "@b": absent}
      success: [{call: put, key: "@a", value: x}, {call: increment, key: "@b", delta: "5"}, {call: get, key: "@a"}]
      want: {succeeded: true, applied: true, outcomes: [{applied: true}, {sum: "5"}, {value: x}]}
    - call: txn
      compare: {"@a": value y}
      success: [{call: delete, key: "@a"}]
      failure: [{call: get, key: "@b"}]
      want: {succeeded: false, outcomes: [{value: "5"}]}
    - call: txn
      success: [{call: delete, key: "@b"}, {call: put, key: "@a", value: y, when: absent}]
      want: {error: refused INVALID_ARGUMENT, unmet: true}
    - call: txn
      success: [{call: delete, key: "@b"}, {call: increment, key: "@a", delta: "1"}]
      want: {error: refused NOT_AN_INTEGER}
    - {call: batch_get, keys: ["@a", "@b"], want: {values: [x, "5"]}}

# Each transfer moves 1 from the first key to the second, and raises an error if that is 0.
- name: transaction functions that conflict all commit
  steps:
    - {call: put, key: "@a", value: "30"}
    - {call: transfers, keys: ["@a", "@b"], count: 10, by: go, start: true, want: {done: 10}}
    - {call: transfers, keys: ["@a", "@b"], count: 20, want: {done: 20}}
    - {do: join}
    - {call: transfers, keys: ["@a", "@b"], count: 1, want: {done: 0}}
    - {call: batch_get, keys: ["@a", "@b"], want: {values: ["0", "30"]}}

- name: concurrent calls share messages
  steps:
    - {call: batch_get, keys: ["@a", "@b", "@c", "@d", "@e", "@f", "@g", "@h", "@i", "@j", "@k", "@l"], until: true, shared: true}

- name: the largest value
  steps:
    - {call: put, key: "@k", size: 4194304}
    - {call: get, key: "@k", want: {length: 4194304}}
    - {call: scan, prefix: "@"}
    - {call: next, count: 2, want: {items: ["@k"]}}
    - {call: put, key: "@k", size: 4194305, want: {error: refused TOO_LARGE}}
    - {call: put, key: "@k", size: 16777216, want: {error: refused TOO_LARGE}}
    - {call: delete, key: "@k", want: {existed: true}}

- name: a write whose reply is lost takes effect once
  steps:
    - {fault: lose-reply}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {fault: lose-reply}
    - {call: put, key: "@k", value: a, when: absent, want: {applied: true}}
    - {fault: lose-reply}
    - {call: batch_write, ops: [{call: increment, key: "@n", delta: "1"}], want: {outcomes: [{sum: "2"}]}}
    - {fault: lose-reply}
    - call: txn
      success: [{call: increment, key: "@n", delta: "1"}, {call: delete, key: "@k"}]
      want: {outcomes: [{sum: "3"}, {existed: true}]}
    - {call: get, key: "@n", by: go, want: {value: "3"}}

- name: a router dies
  steps:
    - {fault: die}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {call: increment, key: "@n", delta: "1", want: {sum: "2"}}
    - {call: increment, key: "@n", delta: "1", want: {sum: "3"}}
    - {call: connect}
    - {fault: die}
    - {call: increment, key: "@n", delta: "1", timeout_ms: 1000, want: {error: unknown .*}}
    - {call: increment, key: "@n", delta: "1", timeout_ms: 100, want: {error: refused .*}}
    - {fault: heal}
    - {call: increment, key: "@n", delta: "1", want: {sum: "5"}}

- name: a router falls silent
  steps:
    - {fault: hang}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {call: increment, key: "@n", delta: "1", want: {sum: "2"}}
    - {fault: hang}
    - {call: increment, key: "@n", delta: "1", timeout_ms: 500, want: {error: unknown DEADLINE_PASSED}}

- name: a machine dies behind one address, which sends new connections to it too
  steps:
    - {call: connect, routers: $balancer}
    - {call: watch, key: "@n"}
    - {call: next, count: 1, want: {items: [ready]}}
    - {fault: hang-machine, count: 3}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {call: increment, key: "@n", delta: "1", want: {sum: "2"}}
    - {call: next, count: 2, want: {items: [put @n 1, put @n 2]}}
    - {do: failed-over}
    - {do: connections, count: 2}

- name: a router is slow to accept a connection and to check a password
  steps:
    - {fault: slow-connections, count: 600}
    - {fault: slow-logins, count: 3200}
    - {call: connect, routers: $balancer}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {do: connections, count: 1}

- name: a router stops
  steps:
    - {fault: stop}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {call: increment, key: "@n", delta: "1", want: {sum: "2"}}
    - {call: increment, key: "@n", delta: "1", want: {sum: "3"}}

- name: BUSY is retried until the deadline
  steps:
    - {fault: busy, count: 3}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {fault: busy-last-write}
    - call: batch_write
      ops: [{call: increment, key: "@n", delta: "1"}, {call: increment, key: "@m", delta: "7"}]
      want: {outcomes: [{sum: "2"}, {sum: "7"}]}
    - {fault: busy, count: 1000000}
    # The outcome is unknown if the deadline passes during an attempt.
    - {call: increment, key: "@n", delta: "1", timeout_ms: 300, until: true, want: {error: refused .*}}
    - {call: get, key: "@n", by: go, want: {value: "2"}}

- name: a refusal does not hide an unknown outcome
  steps:
    - {fault: lose-reply}
    - {fault: busy-last-write}
    - call: batch_write
      ops: [{call: increment, key: "@n", delta: "1"}, {call: increment, key: "@m", delta: "1"}]
      want: {outcomes: [{sum: "1"}, {error: unknown CONNECTION_LOST}]}
    - {call: put, key: "@text", value: x}
    - {fault: lose-reply}
    - {call: increment, key: "@text", delta: "1", want: {error: refused NOT_AN_INTEGER}}
    - {fault: lose-reply}
    - {fault: busy, count: 1000000}
    - {call: increment, key: "@n", delta: "1", timeout_ms: 1000, want: {error: unknown .*}}
    - {call: batch_get, keys: ["@n", "@m"], by: go, want: {values: ["2", "1"]}}

# A store does not keep a result of over 64 KiB.
- name: a retry whose result has expired is unknown
  steps:
    - {call: put, key: "@k", size: 100000}
    - {fault: lose-reply}
    - {call: put, key: "@k", value: a, previous: true, want: {error: unknown SESSION_EXPIRED}}
    - {call: put, key: "@k", value: b, previous: true, want: {previous: a}}

- name: a wrong clock is corrected
  steps:
    - {fault: skew, count: 3600000}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {fault: skew, count: -3600000}
    - {call: batch_write, ops: [{call: increment, key: "@n", delta: "1"}], want: {outcomes: [{sum: "2"}]}}

- name: scans
  steps:
    - {do: fill, count: 5}
    - {call: scan, prefix: "@", reverse: true, limit: 2}
    - {call: next, count: 3, want: {items: ["@004", "@003"]}}
    - {call: scan, from: "@001", to: "@003"}
    - {call: next, count: 3, want: {items: ["@001", "@002"]}}

- name: a scan keeps its state on another router
  steps:
    - {do: fill, count: 200, size: 40000}
    - {fault: pause-streams}
    - {call: scan, prefix: "@"}
    - {call: next, count: 1}
    - {call: batch_write, ops: [{call: delete, key: "@198"}, {call: delete, key: "@199"}], by: go}
    - {fault: cut}
    - {call: next, count: 201}
    - {do: seen, count: 200}

- name: a loose scan outlasts a split and a broken connection
  steps:
    - {do: fill, count: 200, size: 40000}
    - {fault: pause-streams}
    - {call: scan, prefix: "@", limit: 190, loose: true}
    - {call: next, count: 1}
    - {do: split}
    - {fault: cut}
    - {call: next, count: 200}
    - {do: seen, count: 190}

- name: a watch yields the state, and resumes from a token
  steps:
    - {call: put, key: "@k", value: a}
    - {call: watch, key: "@k", with_state: true}
    - {call: next, count: 3, want: {items: [reset, put @k a, ready]}}
    - {call: delete, key: "@k"}
    - {call: put, key: "@k", value: b}
    - {call: watch, key: "@k", token: $token}
    - {call: next, count: 2, changes: true, want: {items: [delete @k, put @k b]}}
    - {call: expire, key: "@k", ttl_ms: 200}
    - {call: next, count: 2, changes: true, want: {items: [put @k b, expire @k]}}

- name: a watch outlasts a split, and repeats nothing after a broken connection
  steps:
    - {call: watch, prefix: "@"}
    - {call: next, count: 1, want: {items: [ready]}}
    - {fault: drop-tokens}
    - {do: fill, count: 20}
    - {call: next, count: 20, changes: true}
    - {do: split}
    - {fault: cut}
    - {do: fill, first: 20, count: 20}
    - {call: next, count: 20, changes: true}
    - {do: seen, count: 40}

- name: a watch reports a silent router
  steps:
    - {call: watch, key: "@k", outages: true}
    - {call: next, count: 1, want: {items: [ready]}}
    - {fault: hang-streams}
    - {call: put, key: "@k", value: a, by: go}
    - {call: next, count: 3, want: {items: [interrupted, put @k a, caught_up]}}

- name: a watch whose history is gone starts again only with the state
  steps:
    - {call: put, key: "@k", value: a}
    - {call: watch, key: "@k", with_state: true}
    - {call: next, count: 3}
    - {fault: lose-history}
    - {call: next, count: 3, want: {items: [reset, put @k a, ready]}}
    - {call: watch, key: "@k"}
    - {call: next, count: 1}
    - {fault: lose-history}
    - {call: next, count: 1, want: {error: refused HISTORY_GONE}}

- name: a wrong password fails also if the router is busy at first
  steps:
    - {call: connect, password: wrong, want: {error: refused UNAUTHENTICATED}}
    - {fault: busy-probes, count: 4}
    - {call: connect, password: wrong, want: {error: refused UNAUTHENTICATED}}
    - {fault: busy-probes, count: 4}
    - {call: connect}

- name: a wrong password fails also if a test of it gets no answer
  steps:
    - {fault: busy-probes, count: 2}
    - {fault: lose-probes, count: 2}
    - {call: connect, password: wrong, want: {error: refused UNAUTHENTICATED}}
    - {fault: busy-probes, count: 2}
    - {fault: lose-probes, count: 2}
    - {call: connect}

- name: wrong credentials and addresses fail at once
  steps:
    - {call: connect, user: "", password: "", bearer: mvt_wrong, want: {error: refused UNAUTHENTICATED}}
    - {call: connect, ca: $foreign_ca, timeout_ms: 600000, want: {error: .+}}
    - {call: connect, routers: $pd, timeout_ms: 600000, want: {error: .+}}
    - {call: connect, routers: $router, user: "", password: "", cert: $cert, cert_key: $cert_key}
    - {call: put, key: "@k", value: a}

- name: a revoked user is refused on open connections
  steps:
    - {ctl: user add $user --role readwrite --generate-password}
    - {ctl: token create $user test}
    - {call: connect, user: "", password: "", bearer: $out, until: true}
    - {call: watch, key: "@k"}
    - {call: next, count: 1, want: {items: [ready]}}
    - {ctl: user revoke $user readwrite}
    - {call: next, count: 1, want: {error: refused PERMISSION_DENIED}}
    - {call: put, key: "@k", value: a, want: {error: refused PERMISSION_DENIED}}
    - {ctl: token revoke $user test}
    - {call: put, key: "@k", value: a, until: true, want: {error: refused UNAUTHENTICATED}}
    - {call: scan, prefix: "@"}
    - {call: next, count: 1, want: {error: refused UNAUTHENTICATED}}

- name: calls, scans, watches and claims continue with a new token
  steps:
    - {call: connect, user: "", password: "", token_file: $file, want: {error: refused UNAUTHENTICATED}}
    - {ctl: user add $user --role readwrite --generate-password}
    - {ctl: token create $user a}
    - {do: save, value: $out}
    - {call: connect, user: "", password: "", token_file: $file, until: true}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {ctl: token create $user b}
    - {do: save, value: $out}
    - {ctl: token revoke $user a}
    - {call: increment, key: "@n", delta: "1", want: {sum: "2"}}
    - {ctl: token create $user c}
    - {do: save, value: $out}
    - {ctl: token revoke $user b}
    - {call: scan, prefix: "@"}
    - {call: next, count: 2, want: {items: ["@n"]}}
    - {call: watch, key: "@k"}
    - {call: next, count: 1, want: {items: [ready]}}
    - {ctl: token create $user d}
    - {do: save, value: $out}
    - {ctl: token revoke $user c}
    - {call: put, key: "@k", value: a, by: go}
    - {call: next, count: 1, want: {items: [put @k a]}}
    - {call: lock, key: "@lock"}
    - {ctl: token create $user e}
    - {do: save, value: $out}
    - {ctl: token revoke $user d}
    - {call: get, key: "@lock", by: go}
    - {call: get, key: "@lock", by: go, until: true, rises: true}
    - {call: check, want: {held: true}}
    - {call: release}
    - {ctl: token create $user f}
    - {do: save, value: $out}
    - {ctl: token revoke $user e}
    - {call: put, key: "@large", size: 4000000, want: {applied: true}}
    - {ctl: token revoke $user f}
    - {call: get, key: "@k", until: true, want: {error: refused UNAUTHENTICATED}}
    - {call: next, count: 1, want: {error: refused UNAUTHENTICATED}}

# The version of a claim is its fencing number, which must rise.
- name: a lock excludes that of Go
  steps:
    - {call: lock, key: "@lock", ttl_ms: 600000, by: go}
    - {call: try_lock, key: "@lock", want: {held: false}}
    - {call: lock, key: "@lock", start: true, rises: true}
    - {do: await-stream}
    - {call: release, by: go}
    - {do: join}
    - {call: try_lock, key: "@lock", by: go, want: {held: false}}
    - {call: txn, held: true, success: [{call: put, key: "@k", value: a}], want: {succeeded: true}}
    - {call: release}
    - {call: try_lock, key: "@lock", by: go, rises: true, want: {held: true}}
    - {call: txn, held: true, success: [{call: put, key: "@k", value: b}], want: {succeeded: false}}
    - {call: release}
    - {call: get, key: "@lock", want: {found: true}}

- name: a lock is renewed, and lost before a successor gets it
  steps:
    - {fault: lose-reply}
    - {call: lock, key: "@lock", ttl_ms: 4000}
    - {call: get, key: "@lock", until: true, rises: true}
    - {call: check, want: {held: true}}
    - {fault: busy, count: 1000000}
    - {call: lock, key: "@lock", by: go, rises: true}
    - {call: check, want: {held: false}}

- name: a lock whose key is removed is lost
  steps:
    - {call: put, key: "@lock", value: dead, ttl_ms: 300}
    - {call: lock, key: "@lock", ttl_ms: 4000, rises: true}
    - {call: delete, key: "@lock"}
    - {call: check, until: true, want: {held: false}}
    - {call: get, key: "@lock", want: {found: false}}

- name: an election is shared with Go
  steps:
    - {call: observe, key: "@leader"}
    - {call: next, count: 1, want: {items: [""]}}
    - {call: campaign, key: "@leader", value: go 1, by: go}
    - {call: next, count: 1, want: {items: [go 1]}}
    - {call: release, by: go}
    - {call: next, count: 1, want: {items: [""]}}
    - {call: campaign, key: "@leader", value: ann 2, rises: true}
    - {call: leader, key: "@leader", by: go, want: {value: ann 2}}
    - {call: leader, key: "@leader", want: {value: ann 2}}

# The Go client without a proxy uses full keys. A scan's item names the type of a collection.
- name: a namespace has plain keys in every call
  steps:
    - {call: connect, namespace: $user, want: {error: refused PERMISSION_DENIED}}
    - {ctl: namespace create $user}
    - {call: connect, namespace: $user, database: 3, until: true}
    - {call: put, key: "{__ns:${user}__}2:z", value: other, by: go}
    - {call: put, key: "{__ns:${user}__}4:a", value: other, by: go}
    - {call: watch, with_state: true}
    - {call: next, count: 2, want: {items: [reset, ready]}}
    - {call: put, key: a, value: "1"}
    - {call: next, count: 1, want: {items: [put a 1]}}
    - {call: get, key: "{__ns:${user}__}3:a", by: go, want: {value: "1"}}
    - {ctl: kv get a --namespace $user --database 3}
    - {call: put, key: a, value: "2", when: absent, want: {previous: $out, previous_key: a}}
    - {call: put, key: "", value: v, want: {error: refused .*}}
    - {call: batch_write, ops: [{call: put, key: b, value: "2"}], want: {outcomes: [{applied: true}]}}
    - {call: txn, compare: {a: value 1}, success: [{call: get, key: b}], want: {succeeded: true, outcomes: [{value: "2"}]}}
    - {call: scan}
    - {call: next, count: 3, want: {items: [a, b]}}
    - {call: scan, from: b}
    - {call: next, count: 3, want: {items: [b]}}
    - {call: scan, to: b, reverse: true}
    - {call: next, count: 3, want: {items: [a]}}
    - {call: load, key: "{__ns:${user}__}3:l", type: list, elements: [[x]], by: go}
    - {call: get_collection, key: l, type: list, want: {content: [x]}}
    - {call: lock, key: lock}
    - {call: try_lock, key: "{__ns:${user}__}3:lock", by: go, want: {held: false}}
    - {call: release}
    - {call: campaign, key: leader, value: ann}
    - {call: leader, key: "{__ns:${user}__}3:leader", by: go, want: {value: ann}}
    - {call: release}
    - {call: watch, key: k}
    - {call: next, count: 1, want: {items: [ready]}}
    - {ctl: namespace rm $user --yes}
    - {call: next, count: 1, want: {error: refused PERMISSION_DENIED}}
    - {call: put, key: a, value: "1", want: {error: refused PERMISSION_DENIED}}
    - {ctl: namespace create $user --spread}
    - {call: connect, namespace: $user, database: 3, routers: $router, by: go, until: true}
    - {call: put, key: a, value: new, by: go}
    - {call: get, key: a, want: {error: refused PERMISSION_DENIED}}
    - {call: scan}
    - {call: next, count: 1, want: {error: refused PERMISSION_DENIED}}
    - {call: connect, namespace: $user, database: 3}
    - {call: get, key: a, want: {value: new}}

- name: the root has databases
  steps:
    - {call: connect, database: 5}
    - {call: increment, key: "@n", delta: "1", want: {sum: "1"}}
    - {call: increment, key: "@n", delta: "1", want: {sum: "2"}}
    - {call: scan, prefix: "@"}
    - {call: next, count: 2, want: {items: ["@n"]}}
    - {call: batch_get, keys: ["__db:5__:@n", "@n"], by: go, want: {values: ["2", null]}}
    - {call: connect, database: 0}
    - {call: get, key: "__db:5__:@n", want: {error: refused INVALID_ARGUMENT}}
    - {call: scan, prefix: __db}
    - {call: next, count: 1, want: {items: []}}

- name: collections are read, and their records have a type
  steps:
    - {call: load, key: "@h", type: hash, elements: [[f, größe], [g, ""]], by: go}
    - {call: load, key: "@l", type: list, elements: [[b], [a], [b]], by: go}
    - {call: load, key: "@s", type: set, elements: [[b], [a]], by: go}
    - {call: load, key: "@x", type: stream, elements: [[stream, 2-0, "2", 0-0], [entry, 1-0, f, v, g, w], [entry, 2-0, f, x], [group, g, 0-0, "0"]], by: go}
    - {call: load, key: "@z", type: zset, elements: [[low, -inf], [m, "1.5"], [high, inf]], by: go}
    - {call: put, key: "@k", value: ""}
    - {call: get_collection, key: "@h", type: hash, want: {size: 2, content: {f: größe, g: ""}}}
    - {call: get_collection, key: "@l", type: list, want: {content: [b, a, b]}}
    - {call: get_collection, key: "@s", type: set, want: {content: [a, b]}}
    - {call: get_collection, key: "@x", type: stream, want: {content: [[1-0, {f: v, g: w}], [2-0, {f: x}]]}}
    - {call: get_collection, key: "@z", type: zset, want: {content: [[low, -9], [m, 1.5], [high, 9]]}} # drivers clamp scores to 9
    - {call: get_collection, key: "@h", type: set, want: {error: refused INVALID_ARGUMENT}}
    - {call: get_collection, key: "@k", type: hash, want: {error: refused INVALID_ARGUMENT}}
    - {call: get_collection, key: "@none", type: hash, want: {found: false}}
    - {call: get, key: "@h", want: {error: refused INVALID_ARGUMENT}}
    - {call: batch_get, keys: ["@h", "@k"], want: {values: [<hash>, ""]}}
    - {call: batch_get, keys: ["@h", "@k"], one_moment: true, want: {values: [<hash>, ""]}}
    - {call: scan, prefix: "@"}
    - {call: next, count: 3, want: {items: ["@h <hash>", "@k", "@l <list>"]}}
    - {call: watch, key: "@s", with_state: true}
    - {call: next, count: 3, want: {items: [reset, put @s <set>, ready]}}
    - {call: try_lock, key: "@h", want: {held: false}}

- name: a long string is read whole, and never passes for an empty one
  everywhere: true
  steps:
    - {call: load, key: "@tmp/x", type: bitmap, elements: [["5000000", ""]], size: 4999000, by: go}
    - {call: get, key: "@tmp/x", want: &whole {found: true, length: 5000000, checksum: "3030147009"}}
    - {call: move, prefix: "@tmp/", key: "@done", want: {error: refused INVALID_ARGUMENT}}
    - {call: txn, success: [{call: get, key: "@tmp/x"}, {call: delete, key: "@tmp/x"}, {call: put, key: "@done", value: v}], want: {error: refused TOO_LARGE}}
    - {call: txn, success: [{call: get, key: "@tmp/x"}], want: {error: refused TOO_LARGE}}
    - {call: get, key: "@done", want: {found: false}}
    - {call: batch_get, keys: ["@tmp/x", "@done"], one_moment: true, want: {values: [<bitmap>, null]}}
    - {call: put, key: "@tmp/x", value: v, when: absent, want: {applied: false, previous: <bitmap>}}
    - {call: list, prefix: "@tmp/", want: {records: ["@tmp/x=<bitmap>"]}}
    - {call: watch, key: "@tmp/x", with_state: true}
    - {call: next, count: 3, want: {items: [reset, put @tmp/x <bitmap>, ready]}}
    - {call: begin, in: t}
    - {call: get, in: t, key: "@tmp/x", want: *whole}
    - {call: snapshot, in: s, prefix: "@"}
    - {call: put, key: "@tmp/x", value: short}
    - {call: get, in: s, key: "@tmp/x", want: *whole}
    - {call: close, in: s}
    - {call: put, in: t, key: "@done", value: v}
    - {call: commit, in: t, want: {error: refused BUSY, conflict: true}}

- name: a transaction does not move a collection as an empty string
  steps:
    - {call: load, key: "@tmp/h", type: hash, elements: [[f, v]], by: go}
    - {call: move, prefix: "@tmp/", key: "@done", want: {error: refused INVALID_ARGUMENT}}
    - {call: txn, success: [{call: get, key: "@tmp/h"}], want: {error: refused INVALID_ARGUMENT}}
    - {call: txn, success: [{call: get, key: "@tmp/h"}, {call: put, key: "@seen", value: v}], want: {error: (unknown|other) INVALID_ARGUMENT}}
    - {call: batch_get, keys: ["@tmp/h", "@done", "@seen"], want: {values: [<hash>, null, v]}}

- name: a large collection is read whole or in pieces
  steps:
    - {call: load, key: "@s", type: set, count: 3000, by: go}
    - {call: get_collection, key: "@s", type: set, want: {size: 3000}}
    - {call: dump, key: "@s"}
    - {call: next, count: 1, want: {items: ["2048"]}}
    - {fault: cut}
    - {call: next, count: 2, want: {items: ["952"]}}
    - {call: dump, key: "@s"}
    - {call: next, count: 1}
    - {call: load, key: "@s", type: set, count: 3000, by: go}
    - {call: next, count: 1, want: {error: refused BUSY}}

- name: a refusal in a transaction is an error, and nothing is written
  everywhere: true
  steps:
    - {call: load, key: "@hash", type: hash, elements: [[f, v]], by: go}
    - {call: batch_write, ops: [{call: put, key: "@text", value: "1.5"}, {call: put, key: "@most", value: "9223372036854775807"}]}
    - {call: txn, success: [&putA {call: put, key: "@a", value: x}, {call: increment, key: "@text", delta: "1"}], want: {error: refused NOT_AN_INTEGER}}
    - {call: txn, success: [*putA, {call: increment, key: "@most", delta: "1"}], want: {error: refused OVERFLOW}}
    - {call: txn, success: [*putA, {call: increment, key: "@hash", delta: "1"}], want: {error: refused INVALID_ARGUMENT}}
    - {call: txn, compare: {"@text": absent}, failure: [*putA, {call: increment, key: "@text", delta: "1"}], want: {error: refused NOT_AN_INTEGER}}
    - {call: transact, ops: [*putA, {call: put, key: "@hash", value: x, previous: true}], want: {error: refused INVALID_ARGUMENT}}
    - {call: transact, ops: [*putA, {call: get, key: "@hash"}], want: {error: refused INVALID_ARGUMENT}}
    - {call: transact, ops: [*putA, {call: put, key: "@b", value: x, when: absent}], want: {error: refused INVALID_ARGUMENT}}
    - {call: transact, ops: [*putA, {call: put, key: "", value: x}], want: {error: refused .*}}
    - {call: transact, ops: [*putA, {call: put, key: "@b", size: 4194305}], want: {error: refused TOO_LARGE}}
    - {call: transact, ops: [*putA, {call: delete_range}], want: {error: refused INVALID_ARGUMENT}}
    - {call: begin, in: t}
    - {call: put, in: t, key: "@a", value: x}
    - {call: get, in: t, key: "@hash", want: {error: refused INVALID_ARGUMENT}}
    - {call: commit, in: t, want: {error: refused INVALID_ARGUMENT}}
    - {call: list, prefix: "@", want: {records: ["@hash=<hash>", "@most=9223372036854775807", "@text=1.5"]}}

- name: a transaction needs only the rights for its keys
  steps:
    - {call: put, key: "@in/a", value: "1"}
    - {ctl: user add $user --role readonly --generate-password}
    - {call: connect, user: $user, password: $out, until: true}
    - {call: transact, ops: [{call: list, prefix: "@"}], want: {outcomes: [{size: 1}]}}
    - {call: transact, ops: [{call: delete_range, prefix: "@"}], want: {error: refused PERMISSION_DENIED}}
    - {call: snapshot, in: s, prefix: "@"}
    - {call: count, in: s, want: {size: 1}}
    - {call: close, in: s}

- name: a prefix is paged and counted
  everywhere: true
  steps:
    - {do: fill, count: 5}
    - {call: list, prefix: "@00", after: "@001", limit: 2, want: {records: ["@002=", "@003="]}}
    - {call: list, prefix: "@00", after: "@001", reverse: true, want: {records: ["@000="]}}
    - {call: list, prefix: "@00", from: "@004", want: {records: ["@004="]}}
    - {call: list, prefix: "@00", after: "@1", want: {records: []}}
    - {call: count, prefix: "@", want: {size: 5}}
    - {call: count, prefix: "@", to: "@002", want: {size: 2}}

- name: a txn compares a range
  everywhere: true
  steps:
    - {call: list, prefix: "@r/", want: {size: 0}}
    - &addUnchanged {call: txn, unchanged: true, success: [{call: put, key: "@r/b", value: "1"}], want: {succeeded: true}}
    - &findChanged {call: txn, unchanged: true, success: [{call: put, key: "@wrong", value: "1"}], want: {succeeded: false}}
    - {call: list, prefix: "@r/", limit: 1}
    - {call: put, key: "@r/c", value: "1"}
    - *addUnchanged
    - *findChanged
    - {call: list, prefix: "@r/", want: {size: 2}}
    - {call: delete, key: "@r/c"}
    - *findChanged
    - {call: txn, unchanged: true, failure: [{call: get, key: "@r/b"}], want: {error: refused INVALID_ARGUMENT}}

- name: a transaction sees its own writes in a range, and deletes one
  everywhere: true
  steps:
    - {do: fill, count: 4}
    - {call: begin, in: t}
    - {call: delete, in: t, key: "@000"}
    - {call: put, in: t, key: "@001", value: own}
    - {call: put, in: t, key: "@0025", value: new}
    - {call: list, in: t, prefix: "@", limit: 2, want: {records: ["@001=own", "@002="]}}
    - {call: list, in: t, prefix: "@", reverse: true, want: {records: ["@003=", "@0025=new", "@002=", "@001=own"]}}
    - {call: list, in: t, prefix: "@", after: "@002", keys_only: true, want: {records: ["@0025=", "@003="]}}
    - {call: delete_range, in: t, prefix: "@002", want: {deleted: 2}}
    - {call: batch_get, in: t, keys: ["@003", "@002", "@001", "@none", "@003"], want: {values: ["", null, own, null, ""]}}
    - {call: count, prefix: "@", want: {size: 4}}
    - {call: commit, in: t}
    - {call: commit, in: t, want: {error: refused INVALID_ARGUMENT}}
    - {call: list, prefix: "@", want: {records: ["@001=own", "@003="]}}

- name: a scan conflicts only as far as it was read
  everywhere: true
  steps:
    - {do: fill, first: 1, count: 3}
    - {call: transact, ops: [{call: delete_range, prefix: "@", limit: 1}], meddle: [{call: put, key: "@002", value: x}], count: 1, want: {runs: 1}}
    - {call: transact, ops: [{call: list, prefix: "@", count: 1}], meddle: [{call: put, key: "@004", value: x}], count: 1, want: {runs: 1}}
    - {call: transact, ops: [{call: list, prefix: "@", count: 1}], meddle: [{call: put, key: "@000", value: x}], count: 1, want: {runs: 2}}
    - {call: transact, ops: [{call: list, prefix: "@", count: 1, reverse: true}], meddle: [{call: delete, key: "@003"}], count: 1, want: {runs: 1}}
    - call: transact
      ops: [{call: list, prefix: "@", limit: 1, reverse: true}]
      meddle: [{call: put, key: "@005", value: x}]
      count: 1
      want: {runs: 2, outcomes: [{records: ["@005=x"]}]}

- name: a function that fails on outdated reads runs again
  everywhere: true
  steps:
    - {call: transact, ops: [{call: list, prefix: "@"}], meddle: [{call: put, key: "@a", value: x}], count: 1, raise: true, want: {runs: 2}}
    - call: transact
      ops: [{call: list, prefix: "@a"}, {call: delete, key: "@a"}]
      meddle: [{call: put, key: "@b", value: x}]
      count: 1
      raise: true
      want: {error: other}
    - {call: count, prefix: "@", want: {size: 2}}

- name: a transaction that runs out of time names the range that kept changing
  steps:
    - call: transact
      ops: [{call: list, prefix: "@calm/"}, {call: list, prefix: "@hot/"}]
      meddle: [{call: increment, key: "@hot/n", delta: "1"}]
      count: 1000000
      timeout_ms: 2000
      until: true # a slow machine may not finish two attempts
      want: {error: refused .*, conflict: true, message: "range .*@hot/.*snapshot"}

- name: rivals for a range keep its rule
  everywhere: true
  steps:
    - {call: seats, prefix: "@", count: 4, limit: 3, by: go, start: true}
    - {call: seats, prefix: "@", count: 8, limit: 3}
    - {do: join}
    - {call: count, prefix: "@", want: {size: 3}}

- name: a lock fences a transaction
  everywhere: true
  steps:
    - {call: lock, key: "@lock", ttl_ms: 600000}
    - call: transact
      ops: [{call: require, held: true}, {call: list, prefix: "@r/"}, {call: put, key: "@r/a", value: "1"}]
      meddle: [{call: put, key: "@r/b", value: "1"}]
      count: 1
      want: {runs: 2}
    - call: transact
      ops: [{call: require, held: true}, {call: delete_range, prefix: "@r/"}]
      meddle: [{call: delete, key: "@lock"}]
      count: 1
      want: {error: refused INVALID_ARGUMENT, unmet: true}
    - {call: count, prefix: "@r/", want: {size: 2}}
    - {call: release}

- name: a transaction has 16,384 keys
  everywhere: true
  steps:
    - {call: transact, ops: [{call: put, key: "@", count: 16385}], want: {error: refused TOO_LARGE, message: "(?i)snapshot"}}
    - {call: transact, ops: [{call: put, key: "@", count: 16384}]}
    - {call: transact, ops: [{call: delete_range, prefix: "@"}], want: {outcomes: [{deleted: 16384}]}}
    - {call: count, prefix: "@", want: {size: 0}}

- name: a commit with a range whose reply is lost takes effect once
  everywhere: true
  steps:
    - {fault: lose-reply}
    - {call: transact, ops: [{call: list, prefix: "@"}, {call: put, key: "@a", value: x}], want: {runs: 1, outcomes: [{size: 0}, {}]}}

- name: a swap whose first read is answered last
  everywhere: true
  steps:
    - &twoKeys {call: batch_write, ops: [{call: put, key: "@r/a", value: "1"}, {call: put, key: "@r/b", value: "2"}]}
    - {call: begin, in: t}
    - {do: hold, key: "@r/a"}
    - {call: get, in: t, key: "@r/a", as: x}
    - {call: get, in: t, key: "@r/b", as: y}
    - {call: result, of: y, want: {value: "2"}}
    - {call: put, in: t, key: "@r/a", value: "2"}
    - {call: get, in: t, key: "@r/a", want: {value: "2"}}
    - {do: release}
    - {call: result, of: x, want: {value: "1"}}
    - {call: put, in: t, key: "@r/b", value: "1"}
    - {call: commit, in: t}
    - {call: list, prefix: "@", want: {records: ["@r/a=2", "@r/b=1"]}}

- name: a read that a write overtakes is compared at the commit
  steps:
    - *twoKeys
    - {call: begin, in: t}
    - {do: hold, key: "@r/a"}
    - {call: batch_get, in: t, keys: ["@r/b", "@r/a"], as: x}
    - {call: delete, in: t, key: "@r/a"}
    - {call: increment, in: t, key: "@r/b", delta: "5"}
    - {do: release}
    - {call: result, of: x, want: {values: ["2", "1"]}}
    - {call: put, key: "@r/a", value: rival}
    - {call: commit, in: t, want: {error: refused BUSY, conflict: true}}

- name: a slow range deletion keeps later writes, and later reads wait for it only within its range
  everywhere: true
  steps:
    - *twoKeys
    - {call: begin, in: t}
    - {do: hold, key: "@r/"}
    - {call: delete_range, in: t, prefix: "@r/", as: deletion}
    - {call: put, in: t, key: "@r/a", value: later}
    - {call: batch_get, in: t, keys: ["@r/a", "@r/b"], as: x}
    - {call: list, in: t, prefix: "@", as: y}
    - {call: put, in: t, key: "@r/c", value: last}
    - {call: get, in: t, key: "@outside", want: {found: false}}
    - {do: release}
    - {call: result, of: x, want: {values: [later, null]}}
    - {call: result, of: y, want: {records: ["@r/a=later"]}}
    - {call: result, of: deletion, want: {deleted: 2}}
    - {call: commit, in: t}
    - {call: list, prefix: "@", want: {records: ["@r/a=later", "@r/c=last"]}}

- name: a slow read does not see a later range deletion
  steps:
    - *twoKeys
    - {call: begin, in: t}
    - {do: hold, key: "@r/a"}
    - {call: get, in: t, key: "@r/a", as: x}
    - {call: list, in: t, prefix: "@r/a", as: y}
    - {call: delete_range, in: t, prefix: "@r/", want: {deleted: 2}}
    - {do: release}
    - {call: result, of: x, want: {value: "1"}}
    - {call: result, of: y, want: {records: ["@r/a=1"]}}
    - {call: commit, in: t}
    - {call: count, prefix: "@", want: {size: 0}}

- name: overlapping range deletions take different keys
  steps:
    - *twoKeys
    - {call: begin, in: t}
    - {do: hold, key: "@r/"}
    - {call: delete_range, in: t, prefix: "@r/", limit: 1, as: x}
    - {call: delete_range, in: t, prefix: "@r/", limit: 1, as: y}
    - {do: release}
    - {call: result, of: y, want: {deleted: 1}}
    - {call: result, of: x, want: {deleted: 1}}
    - {call: commit, in: t}
    - {call: count, prefix: "@", want: {size: 0}}

- name: transactions that increment one counter run once each
  everywhere: true
  steps:
    - {call: tallies, key: "@n", prefix: "@go/", count: 16, by: go, start: true, want: {runs: 16}}
    - {call: tallies, key: "@n", prefix: "@own/", count: 32, want: {runs: 32}}
    - {do: join}
    - {call: get, key: "@n", want: {value: "48"}}
    - {call: count, prefix: "@", want: {size: 49}}

- name: an increment conflicts only if its transaction reads the key
  everywhere: true
  steps:
    - {call: transact, ops: [&addOne {call: increment, key: "@n", delta: "1"}], meddle: [*addOne], count: 1, want: {runs: 1}}
    - call: transact
      ops: [*addOne, {call: get, key: "@n"}]
      meddle: [*addOne]
      count: 1
      want: {runs: 2, outcomes: [{}, {value: "4", version: "0"}]}
    - {fault: lose-reply}
    - {call: transact, ops: [*addOne, {call: put, key: "@a", value: x}], want: {runs: 1}}
    - {call: get, key: "@n", want: {value: "5"}}

- name: a transaction sees its increments among its other writes
  everywhere: true
  steps:
    - {call: put, key: "@a", value: "10", ttl_ms: 600000}
    - {call: put, key: "@b", value: "20", ttl_ms: 600000}
    - {call: put, key: "@c", value: "30"}
    - {call: begin, in: t}
    - {call: increment, in: t, key: "@a", delta: "5"}
    - {call: increment, in: t, key: "@a", delta: "-20"}
    - {call: delete, in: t, key: "@b"}
    - {call: increment, in: t, key: "@b", delta: "2"}
    - {call: increment, in: t, key: "@c", delta: "1"}
    - {call: put, in: t, key: "@c", value: "7", ttl_ms: 600000}
    - {call: increment, in: t, key: "@c", delta: "1"}
    - {call: increment, in: t, key: "@d", delta: "0"}
    - {call: increment, in: t, key: "@e", delta: "1"}
    - {call: delete_range, in: t, prefix: "@e", want: {deleted: 1}}
    - {call: list, in: t, prefix: "@", want: {records: &sums ["@a=-5", "@b=2", "@c=8", "@d=0"]}}
    - {call: batch_get, in: t, keys: ["@a", "@b", "@c", "@d", "@e", "@a"], want: {values: ["-5", "2", "8", "0", null, "-5"]}}
    - {call: commit, in: t}
    - {call: list, prefix: "@", want: {records: *sums}}
    - {call: get, key: "@a", want: {expires: true}}
    - {call: get, key: "@b", want: {expires: false}}
    - {call: get, key: "@c", want: {expires: true}}

- name: an increment that fails names its key, and its transaction writes nothing
  everywhere: true
  steps:
    - {call: load, key: "@hash", type: hash, elements: [[f, v]], by: go}
    - {call: batch_write, ops: [{call: put, key: "@text", value: "007"}, {call: put, key: "@most", value: "9223372036854775806"}]}
    - {call: transact, ops: [*addOne, &toText {call: increment, key: "@text", delta: "1"}], want: &noInteger {error: refused NOT_AN_INTEGER, message: /text}}
    - {call: transact, ops: [*addOne, *toText, {call: put, key: "@text", value: "1"}], want: *noInteger}
    - {call: transact, ops: [*addOne, *toText, {call: get, key: "@text"}], want: *noInteger}
    - {call: transact, ops: [*addOne, *toText, {call: list, prefix: "@text"}], want: *noInteger}
    - {call: transact, ops: [{call: put, key: "@many/", count: 1100}, *toText], want: *noInteger}
    - {call: transact, ops: [*addOne, &toMost {call: increment, key: "@most", delta: "1"}, *toMost], want: &overflow {error: refused OVERFLOW, message: /most}}
    - {call: transact, ops: [*addOne, *toMost, *toMost, {call: get, key: "@most"}], want: *overflow}
    - {call: transact, ops: [*addOne, {call: increment, key: "@hash", delta: "1"}], want: {error: refused INVALID_ARGUMENT, message: /hash}}
    - {call: list, prefix: "@", want: {records: ["@hash=<hash>", "@most=9223372036854775806", "@text=007"]}}

# The ten anomalies of Hermitage (github.com/ept/hermitage), none of which a serializable transaction allows.
- name: "G0: two transactions do not interleave their writes"
  everywhere: true
  steps:
    - &twoRows {call: batch_write, ops: [{call: put, key: "@1", value: "10"}, {call: put, key: "@2", value: "20"}]}
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: put, in: a, key: "@1", value: "11"}
    - {call: put, in: b, key: "@1", value: "12"}
    - {call: put, in: b, key: "@2", value: "22"}
    - {call: put, in: a, key: "@2", value: "21"}
    - {call: commit, in: a}
    - {call: list, prefix: "@", want: {records: ["@1=11", "@2=21"]}}
    - {call: commit, in: b}
    - {call: list, prefix: "@", want: {records: ["@1=12", "@2=22"]}}

- name: "G1a: the writes of a failed transaction are never read"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: put, in: a, key: "@1", value: "101"}
    - {call: require, in: a, compare: {"@2": absent}}
    - &bSeesTwoRows {call: list, in: b, prefix: "@", want: {records: ["@1=10", "@2=20"]}}
    - {call: commit, in: a, want: {error: refused INVALID_ARGUMENT, unmet: true}}
    - *bSeesTwoRows
    - {call: commit, in: b}

- name: "G1b: a value that a transaction overwrites itself is never read"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: put, in: a, key: "@1", value: "101"}
    - *bSeesTwoRows
    - {call: put, in: a, key: "@1", value: "11"}
    - {call: commit, in: a}
    - {call: list, in: b, prefix: "@", want: &conflict {error: refused BUSY, conflict: true}}
    - {call: commit, in: b, want: *conflict}
    - {call: get, key: "@1", want: {value: "11"}}

- name: "G1c: two transactions do not each precede the other"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: put, in: a, key: "@1", value: "11"}
    - {call: put, in: b, key: "@2", value: "22"}
    - {call: list, in: a, prefix: "@2", want: {records: ["@2=20"]}}
    - {call: list, in: b, prefix: "@1", want: {records: ["@1=10"]}}
    - {call: commit, in: a}
    - {call: commit, in: b, want: *conflict}

- name: "OTV: a transaction that was seen does not vanish"
  everywhere: true
  steps:
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: begin, in: c}
    - {call: put, in: a, key: "@1", value: "11"}
    - {call: put, in: a, key: "@2", value: "19"}
    - {call: put, in: b, key: "@1", value: "12"}
    - {call: put, in: b, key: "@2", value: "18"}
    - {call: commit, in: a}
    - {call: list, in: c, prefix: "@1", want: {records: ["@1=11"]}}
    - {call: commit, in: b}
    - {call: list, in: c, prefix: "@2", want: {records: ["@2=18"]}}
    - {call: commit, in: c, want: *conflict}

- name: "PMP: a range does not change between two reads, or before its deletion"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: list, in: a, prefix: "@3", want: {size: 0}}
    - {call: delete_range, in: b, prefix: "@", want: {deleted: 2}}
    - {call: put, key: "@3", value: "30"}
    - {call: get, in: a, key: "@3", want: {found: false}}
    - {call: list, in: a, prefix: "@", want: *conflict}
    - {call: commit, in: b, want: *conflict}
    - {call: count, prefix: "@", want: {size: 3}}

- name: "P4: no update is lost"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: get, in: a, key: "@1", want: {value: "10"}}
    - *bSeesTwoRows
    - {call: put, in: a, key: "@1", value: "11"}
    - {call: put, in: b, key: "@1", value: "11"}
    - {call: commit, in: a}
    - {call: commit, in: b, want: *conflict}

- name: "G-single: reads from before and after another transaction do not commit"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: begin, in: c}
    - {call: list, in: a, prefix: "@", limit: 1, want: {records: ["@1=10"]}}
    - {call: get, in: c, key: "@2", want: {value: "20"}}
    - {call: put, in: b, key: "@1", value: "30"}
    - {call: delete, in: b, key: "@2"}
    - {call: commit, in: b}
    - {call: get, in: a, key: "@2", want: {found: false}}
    - {call: commit, in: a, want: *conflict}
    - {call: list, in: c, prefix: "@", want: *conflict}

- name: "G2-item: two transactions do not each change a key that the other has read"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: batch_get, in: a, keys: ["@1", "@2"], want: {values: ["10", "20"]}}
    - *bSeesTwoRows
    - {call: put, in: a, key: "@1", value: "11"}
    - {call: put, in: b, key: "@2", value: "21"}
    - {call: commit, in: a}
    - {call: commit, in: b, want: *conflict}

- name: "G2: two transactions do not each add a key to a range that the other has read"
  everywhere: true
  steps:
    - *twoRows
    - {call: begin, in: a}
    - {call: begin, in: b}
    - {call: list, in: a, prefix: "@", want: {size: 2}}
    - *bSeesTwoRows
    - {call: put, in: a, key: "@3", value: "30"}
    - {call: put, in: b, key: "@4", value: "42"}
    - {call: commit, in: a}
    - {call: commit, in: b, want: *conflict}
    - {call: count, prefix: "@", want: {size: 3}}

- name: a snapshot keeps one state of its range until it is closed
  everywhere: true
  steps:
    - {do: fill, count: 3}
    - {call: load, key: "@00h", type: hash, elements: [[f, v]], by: go}
    - {call: snapshot, in: s, prefix: "@0"}
    - {call: batch_write, ops: [{call: put, key: "@000", value: new}, {call: delete, key: "@001"}, {call: put, key: "@003", value: new}]}
    - {call: list, in: s, want: {records: ["@000=", "@001=", "@002=", "@00h=<hash>"]}}
    - {call: list, in: s, after: "@002", reverse: true, limit: 1, want: {records: ["@001="]}}
    - {call: count, in: s, from: "@001", want: {size: 3}}
    - {call: get, in: s, key: "@000", want: {found: true, value: ""}}
    - {call: batch_get, in: s, keys: ["@003", "@001"], want: {values: [null, ""]}}
    - {call: get, in: s, key: "@00h", want: {error: refused INVALID_ARGUMENT}}
    - {call: get, in: s, key: "@1", want: {error: refused INVALID_ARGUMENT}}
    - {call: list, in: s, prefix: "@", want: {error: refused INVALID_ARGUMENT}}
    - {call: close, in: s}
    - {call: close, in: s}
    - {call: get, in: s, key: "@000", want: {error: refused CUT_LOST}}
    - {call: list, in: s, want: {error: refused CUT_LOST}}

- name: a snapshot outlasts a split and broken connections, and its values need not fit one response
  steps:
    - {do: fill, count: 5, size: 4000000}
    - {call: snapshot, in: s, prefix: "@"}
    - {call: transact, ops: [{call: delete_range, prefix: "@"}]}
    - {do: split}
    - {fault: cut}
    - {call: batch_get, in: s, keys: ["@000", "@001", "@002", "@003", "@004"]}
    - {call: count, in: s, want: {size: 5}}
    - {call: close, in: s}

- name: a watch continues from a snapshot
  everywhere: true
  steps:
    - {call: put, key: "@a", value: "1"}
    - {call: snapshot, in: s, prefix: "@", with_watch: true}
    - {call: put, key: "@a", value: "2"}
    - {call: list, in: s, want: {records: ["@a=1"]}}
    - {call: close, in: s}
    - {call: watch, in: s}
    - {call: next, count: 1, changes: true, want: {items: [put @a 2]}}
    - {call: watch, in: s, commits: true}
    - {call: next, count: 1, want: {items: [put @a 2]}}
    - {call: delete, key: "@a"}
    - {call: next, count: 1, want: {items: [delete @a]}}

- name: an established watch misses no write before its loop
  everywhere: true
  steps:
    - {call: watch, prefix: "@", established: true}
    - {call: put, key: "@a", value: "1"}
    - {call: next, count: 2, want: {items: [ready, put @a 1]}}
    - {call: watch, key: "@a", established: true, token: "00", want: {error: refused .*}}

# The keys share a {tag}, so each transaction is one commit.
- name: a watch yields whole commits, also after a broken connection
  steps:
    - {call: batch_write, ops: [{call: put, key: "{@}a", value: "1"}, {call: put, key: "{@}b", value: "1"}]}
    - {call: watch, prefix: "{@}", commits: true, with_state: true}
    - {call: next, count: 1, want: {items: ["reset, put {@}a 1, put {@}b 1"]}}
    - {call: transact, ops: [{call: put, key: "{@}a", value: "2"}, {call: delete, key: "{@}b"}]}
    - {call: next, count: 1, want: {items: ["put {@}a 2, delete {@}b"]}}
    - {fault: drop-tokens}
    - {call: transact, ops: [{call: put, key: "{@}a", value: "3"}, {call: put, key: "{@}c", value: "3"}]}
    - {fault: cut}
    - {call: next, count: 1, want: {items: ["put {@}a 3, put {@}c 3"]}}
    - {call: delete, key: "{@}c"}
    - {call: watch, prefix: "{@}", commits: true, token: $token}
    - {call: next, count: 1, want: {items: ["delete {@}c"]}}

- name: a watch of whole commits gets a large value that was replaced since
  steps:
    - {call: snapshot, in: s, prefix: "@", with_watch: true}
    - {call: close, in: s}
    - {call: put, key: "@k", value: $kilobyte}
    - {call: put, key: "@k", value: b}
    - {call: watch, in: s, commits: true}
    - {call: next, count: 1}
    - {do: first, value: put @k $kilobyte}
