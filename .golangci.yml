# Linters are named one by one: a new release of golangci-lint adds none
# unasked. Style that a linter cannot see is held by internal/archtest.
version: "2"

linters:
  default: none
  enable:
    # what is surely wrong
    - govet
    - staticcheck
    - errcheck
    - ineffassign
    - unused
    - bodyclose
    - durationcheck
    - errorlint
    - exhaustive
    - makezero
    - reassign
    - wastedassign
    # what reads badly
    - copyloopvar
    - gochecknoinits
    - intrange
    - lll
    - misspell
    - nakedret
    - nolintlint
    - predeclared
    - sloglint
    - unconvert
    - unparam
    - usestdlibvars
    - usetesting
    # what this project forbids by name
    - forbidigo
    - depguard
  settings:
    errcheck:
      exclude-functions:
        # These write to a terminal or to memory, where missing output is obvious.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*google.golang.org/grpc.ClientConn).Close
    exhaustive:
      # A switch names every member of an enum, or says in its default what the others mean.
      default-signifies-exhaustive: true
      # Switches pick a few members from these. Reasons have a table, which a test keeps complete.
      ignore-types: (raftpb\.MessageType|codes\.Code|http\.ConnState|kvpb\.Reason)$
    lll:
      line-length: 160
    staticcheck:
      checks:
        - all
        - -ST1000 # package comments: internal/archtest
        - -ST1005 # an error may end in a full sentence that names the remedy
        - -QF1008 # naming an embedded field is often clearer
    sloglint:
      no-mixed-args: true
    usetesting:
      os-mkdir-temp: false # a test may need a directory on tmpfs
    nolintlint:
      require-explanation: true
      require-specific: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^(print|println|fmt\.Print(|f|ln))$
          msg: write to the writer that you were given
        - pattern: ^http\.(DefaultClient|DefaultServeMux|Handle|HandleFunc)$
          msg: no process-wide state
        - pattern: ^log\.
          msg: log with log/slog
        - pattern: ^synctest\.Test$
          msg: use waittest.InVirtualTime, which keeps the race detector from crashing
    depguard:
      rules:
        kept:
          list-mode: lax
          deny:
            - pkg: gopkg.in/yaml.v3
              desc: not kept; use go.yaml.in/yaml/v4
            - pkg: github.com/golang/protobuf
              desc: not kept; use google.golang.org/protobuf
            - pkg: github.com/pkg/errors
              desc: not kept; wrap with %w
            - pkg: math/rand$
              desc: use math/rand/v2
  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      - path: _test\.go
        linters: [errcheck, errorlint, exhaustive, unparam]
      - path: _test\.go # a child process of a test speaks through its output
        linters: [forbidigo]
        text: write to the writer
      - path: ^docs/examples/ # small programs print and log in the usual way
        linters: [forbidigo]
      - path: ^tools/miructl/ # released versions of miructl make X25519 keys, and their bundles accept no others
        linters: [staticcheck]
        text: X25519.* not post-quantum

formatters:
  enable:
    - gofumpt
    - gci
  settings:
    gofumpt:
      module-path: github.com/miruvor/miruvor
    gci:
      sections:
        - standard
        - default
        - prefix(github.com/miruvor/miruvor)
  exclusions:
    generated: strict

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
