// Package promise (internal) keeps lists of what releases have promised. Entries can be added, but never
// removed.
//
// A list is a text file with one entry per line. A test creates the same list from the present code and
// passes both to Keep. `make promise` adds new entries to the lists; it is part of making a release.
package promise

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

var adding = flag.Bool("promise", false, "add new entries to the lists of what releases have promised")

// Keep fails for every entry of the list in file that is not in have.
func Keep(t testing.TB, file string, have []string) {
	t.Helper()
	KeepAs(t, file, have, same)
}

// KeepAs is like Keep, for entries whose form may have changed; today converts an entry to its present form.
func KeepAs(t testing.TB, file string, have []string, today func(entry string) string) {
	t.Helper()
	kept := Entries(t, file)
	if lost := missing(kept, have, today); len(lost) > 0 {
		t.Errorf(`a release has promised what is gone now:

	%s

Programs, scripts and configurations that were written against a release keep working with every later one.
Keep the old name or form beside the new one, as a deprecated alias. (%s has the whole list.)`,
			strings.Join(lost, "\n\t"), file)
		return
	}
	if !*adding {
		if len(kept) == 0 {
			t.Fatalf("%s promises nothing; `make promise` writes it", file)
		}
		return
	}
	all := slices.Concat(kept, have)
	slices.Sort(all)
	if err := os.WriteFile(file, []byte(strings.Join(slices.Compact(all), "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// Entries returns the entries of the list in file, or none if the file does not exist.
func Entries(t testing.TB, file string) []string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}

// Missing returns the entries of kept that are not in have.
func Missing(kept, have []string) []string { return missing(kept, have, same) }

func same(entry string) string { return entry }

func missing(kept, have []string, today func(string) string) (lost []string) {
	there := make(map[string]bool, len(have))
	for _, entry := range have {
		there[entry] = true
	}
	for _, entry := range kept {
		if !there[entry] && !there[today(entry)] {
			lost = append(lost, entry)
		}
	}
	return lost
}
