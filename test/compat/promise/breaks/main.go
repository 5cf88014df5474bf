// Command breaks reads the findings of apidiff, and fails if CHANGELOG.md does not list one of them as
// removed. tools/apidiff/check.sh calls it.
package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/shoal-kv/shoal/test/compat/promise"
)

func main() {
	if err := check(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func check() error {
	changelog, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return err
	}
	findings, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	lines := strings.FieldsFunc(string(findings), func(r rune) bool { return r == '\n' })
	if unlisted := promise.Break.Unlisted(changelog, lines); len(unlisted) > 0 {
		return fmt.Errorf("these changes break programs that were written for the last release; "+
			"test/compat/README.md explains what to do:\n%s", strings.Join(unlisted, "\n"))
	}
	return nil
}
