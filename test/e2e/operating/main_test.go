//go:build e2e

package operating

import (
	"fmt"
	"os"
	"testing"
)

// TestMain runs the tests, or a store for one of them.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "store" {
		if err := storeOnSlowDisk(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	m.Run()
}
