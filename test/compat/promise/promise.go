// Package promise (internal) checks that the names in the last release's user docs still exist, unless the
// changelog lists them as removed.
//
// A list is a text file with one entry per line, such as a flag with its command and its type. A test creates
// the same list from the present code and passes it to Keep. `make promise` writes the lists of a release.
package promise

import (
	"errors"
	"flag"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var writing = flag.Bool("promise", false, "write the lists of what this release promises")

// Kind is a kind of entry.
type Kind struct {
	// name finds, in its first group, the word by which the user docs and the changelog refer to an entry.
	name *regexp.Regexp
	// whole is set if the entries are promised although the manual may not name each. A library's doc comments
	// are user docs too, and the tools for TiKV use routes that the manual leaves to PD's documentation.
	whole bool
}

// The kinds of entries, each with an example.
var (
	// Command: "shoal ctl restore --with stringSlice", or "shoal ctl scheduler = shoal ctl balancer".
	Command = Kind{name: regexp.MustCompile(`^.*?((?:--)?\w[\w.-]*)(?: = .*|$)`)}
	// Setting: "store [raftstore.queues] reads: number".
	Setting = Kind{name: regexp.MustCompile(`\] (\S+):`)}
	// Field: "ctl store list: [].store.release string".
	Field = Kind{name: regexp.MustCompile(`([\w-]+)\W* \w+$`)}
	// Metric: "scheduler shoal_access_refused_total{outcome}".
	Metric = Kind{name: regexp.MustCompile(`(\w+_\w+)`)}
	// Route: "scheduler GET /pd/api/v1/stores".
	Route = Kind{name: regexp.MustCompile(`([\w.-]*)(?:/\{[^}]*\})*/?$`), whole: true}
	// Identifier: "method kv/engine.Table.Finish(string) error", or "python shoal.DB.put(ttl=)".
	Identifier = Kind{name: regexp.MustCompile(`^\w+ (?:\([^)]*\)\.|[\w/]+\.)*(?:\w+\((\w+)=|(\w+))`), whole: true}
	// Break is a finding of apidiff: "github.com/shoal-kv/shoal/spool: Options.Age: removed".
	Break = Kind{name: regexp.MustCompile(`^\S+: [^:]*?(\w+)(?:, method set of [^:]*)?: `)}
)

var flagName = regexp.MustCompile(` (--[\w.-]+)`)

func (k Kind) nameOf(entry string) string {
	if flag := flagName.FindStringSubmatch(entry); k == Command && flag != nil {
		return flag[1]
	}
	if groups := k.name.FindStringSubmatch(entry); groups != nil {
		return strings.Join(groups[1:], "")
	}
	return entry
}

// Keep fails for every entry of the list in file that is not in have, unless the changelog lists its removal.
func (k Kind) Keep(t testing.TB, file string, have []string) {
	t.Helper()
	promised := Entries(t, file)
	switch {
	case !k.Check(t, promised, have):
	case *writing:
		k.write(t, file, have)
	case len(promised) == 0:
		t.Fatalf("%s promises nothing; `make promise` writes it", file)
	}
}

// Check is Keep for a list that is not in a file. It reports whether the check has passed.
func (k Kind) Check(t testing.TB, promised, have []string) bool {
	t.Helper()
	lost := k.Missing(t, promised, have)
	if len(lost) > 0 {
		t.Errorf(`the user docs of a release show what is gone now:

	%s

Programs that follow these docs must keep working. If users gain from the break, name each entry in backquotes
under %s in CHANGELOG.md, with the step to take.`, strings.Join(lost, "\n\t"), removedHeading)
	}
	return len(lost) == 0
}

// Missing returns the promised entries that are neither in have nor listed as removed.
func (k Kind) Missing(t testing.TB, promised, have []string) []string {
	t.Helper()
	changelog, err := fs.ReadFile(repository(t), "CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	there := setOf(have)
	return slices.DeleteFunc(k.Unlisted(changelog, promised), func(entry string) bool { return there[entry] })
}

// Unlisted returns the entries that a changelog does not list as removed. A removed command, written
// as `shoal ctl ...`, takes its subcommands, flags and answers with it.
func (k Kind) Unlisted(changelog []byte, entries []string) []string {
	names, commands := removals(changelog)
	return slices.DeleteFunc(slices.Clone(entries), func(entry string) bool {
		line := "shoal " + strings.TrimPrefix(entry, "shoal ") + " " // the entries of answers omit the program
		return names[k.nameOf(entry)] ||
			slices.ContainsFunc(commands, func(command string) bool { return strings.HasPrefix(line, command+" ") })
	})
}

// write replaces a list with the entries that the user docs show.
func (k Kind) write(t testing.TB, file string, have []string) {
	shown := shownNames(t)
	list := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(have))), func(entry string) bool {
		return !k.whole && !shown[k.nameOf(entry)]
	})
	if err := os.WriteFile(file, []byte(strings.Join(list, "\n")+"\n"), 0o644); err != nil {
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

func setOf(words []string) map[string]bool {
	set := make(map[string]bool, len(words))
	for _, word := range words {
		set[word] = true
	}
	return set
}
