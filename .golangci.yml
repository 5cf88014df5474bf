# What the linters hold. The walls between packages are held by test/arch, which knows types and the import graph; here
# are only the mistakes that a reader of one file could see.
version: "2"

run:
  timeout: 60m # the gate runs the linter at the lowest priority, so it mostly waits for a core
  tests: true
  build-tags: [badger, e2e, sim, racetest, clients]

linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - depguard
    - durationcheck
    - errcheck
    - errorlint
    - forbidigo
    - govet
    - ineffassign
    - makezero
    - misspell
    - nilerr
    - nolintlint
    - predeclared
    - reassign
    - staticcheck
    - unconvert
    - unused
  settings:
    depguard:
      rules:
        everywhere:
          list-mode: lax
          deny:
            - pkg: log$
              desc: loggers are made by shoal/log and passed in
            - pkg: log/slog
              desc: loggers are made by shoal/log and passed in
            - pkg: github.com/pkg/errors
              desc: use github.com/pingcap/errors
            - pkg: io/ioutil
              desc: use os and io
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    errorlint:
      errorf-multi: true
      asserts: false
      comparison: false # raft.Storage, iterators and streams return their sentinels bare
    forbidigo:
      forbid:
        - pattern: ^t\.SkipNow$
          msg: give the reason with t.Skip
        - pattern: ^(print|println)$
          msg: use the logger
        - pattern: ^fmt\.Print(f|ln)?$
          msg: write to the command's writer
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      checks:
        - all
        - -ST1000 # package comments: one file a package is enough, and arch reviews read them
        - -ST1003 # names come from the protocol at times
        - -QF*
  exclusions:
    generated: strict
    presets:
      - std-error-handling
    rules:
      # A test may drop an error that it has just provoked.
      - path: _test\.go
        linters: [errcheck, bodyclose]
      - path: ^cmd/|^cli/|_test\.go|^test/|^tools/
        linters: [forbidigo]
        text: writer

formatters:
  enable:
    - gofumpt
  settings:
    gofumpt:
      module-path: github.com/shoal-kv/shoal
      extra-rules: false
  exclusions:
    generated: strict
