# Proposes updates of dependencies. CONTRIBUTING.md says which ones need care, and which no proposal covers.
version: 2
updates:
  - package-ecosystem: gomod
    directory: /
    schedule: {interval: weekly}
    commit-message: {prefix: deps}
    groups:
      etcd: {patterns: ["go.etcd.io/*"]} # they must have one minor version
      libraries:
        patterns: ["*"]
        exclude-patterns: ["go.etcd.io/*", github.com/yuin/gopher-lua]
    ignore:
      - dependency-name: github.com/linxGnu/grocksdb # it matches the oldest supported RocksDB

  - package-ecosystem: gomod
    directories: ["/tools/deps/*", /tools/lab/chart]
    schedule: {interval: monthly}
    commit-message: {prefix: deps}
    allow: [{dependency-type: all}] # go.mod marks a tool as indirect
    groups:
      tools: {patterns: ["*"]}

  - package-ecosystem: npm
    directories: [/, /router/sdk/node, /router/internal/api/console/web]
    schedule: {interval: monthly}
    commit-message: {prefix: deps}
    groups:
      npm: {patterns: ["*"]}

  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    commit-message: {prefix: deps}
    groups:
      actions: {patterns: ["*"]}

  - package-ecosystem: docker
    directory: /deploy/docker
    schedule: {interval: monthly}
    commit-message: {prefix: deps}
