package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Some tests start this test binary again, with one of these words and a number of seeds as its arguments.
const hashesChild, huntChild = "print-hashes", "hunt"

// runChild does the work of a child process.
func runChild(args []string) error {
	seeds, err := strconv.ParseUint(args[1], 10, 64)
	if err != nil {
		return err
	}
	if args[0] == huntChild {
		return searchForBug(seeds, args[2])
	}
	printHashes(seeds)
	return nil
}

// printHashes runs in the child processes of TestProcessesAgree.
func printHashes(n uint64) {
	for seed := uint64(1); seed <= n; seed++ {
		r := Run(Draw(seed), nil)
		fmt.Printf("HASH %d %016x\n", seed, r.Hash)
	}
}

// searchForBug runs in a build with a bug. It prints the first script or seed that detects the bug.
func searchForBug(seeds uint64, data string) error {
	files, err := filepath.Glob("testdata/scripts/*.txt")
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if _, err := RunScript(string(text), nil); err != nil {
			fmt.Printf("VERDICT script %s: %s\n", strings.TrimSuffix(filepath.Base(file), ".txt"), firstLine(err))
			return nil
		}
	}
	for seed := uint64(1); seed <= seeds; seed++ {
		if err := runWithData(seed, data); err != nil {
			fmt.Printf("VERDICT seed %d: %s\n", seed, firstLine(err))
			return nil
		}
	}
	fmt.Printf("PLAYED %d seeds\n", seeds)
	return nil
}

// runWithData runs a seed with the kind of data that a bug needs.
func runWithData(seed uint64, data string) error {
	cfg := Draw(seed)
	switch data {
	case "txn":
		cfg.SetTxn(true)
	case "keyspaces":
		cfg.SetKeyspaces()
	case "careless":
		cfg.SetCareless()
	case "own":
		cfg.SetOwnClient()
	case "kinds":
		cfg.SetChangesKind()
	}
	r := Run(cfg, nil)
	return r.Err()
}
