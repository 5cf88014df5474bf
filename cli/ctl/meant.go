package ctl

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// itself is the synonym for a group that shows its subject without a subcommand, as `ctl member` does.
const itself = "."

// synonyms maps the words of other tools to the names of our commands, the most likely one first.
var synonyms = map[string][]string{
	"set":    {"put"},
	"get":    {"show", itself},
	"show":   {itself, "list"},
	"list":   {itself, "show", "scan"},
	"ls":     {"list", itself, "show", "scan"},
	"status": {"health", itself, "show"},
	"del":    {"delete", "remove"},
	"delete": {"del", "remove"},
	"remove": {"del", "delete"},
	"rm":     {"del", "delete", "remove"},
}

// Meant returns the whole command for a word that is no subcommand of a group, if the word is a synonym, or
// if it lacks `ctl` or `kv` before it. Otherwise it returns "". Callers ask it before they look for a similar
// spelling, which would lead from `kv set` to `kv get`.
func Meant(group *cobra.Command, word string) string {
	if group.Name() == "kv" && word == "watch" { // it concerns keys, but is a command of ctl itself
		group = group.Parent()
	}
	for _, name := range append([]string{word}, synonyms[word]...) {
		if name == itself && runsAlone(group) {
			return group.CommandPath()
		}
		for _, path := range [][]string{{name}, {"ctl", name}, {"kv", name}, {"ctl", "kv", name}} {
			if found, rest, err := group.Find(path); err == nil && len(rest) == 0 {
				return found.CommandPath()
			}
		}
	}
	return ""
}

// runsAlone reports whether a group's examples use it without a subcommand. That the group is runnable proves
// nothing: most groups only print their help.
func runsAlone(group *cobra.Command) bool {
	return slices.Contains(strings.Split(group.Example, "\n"), "  "+group.CommandPath())
}
