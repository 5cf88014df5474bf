package man

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Page is the description of a command in a reference.
type Page struct {
	*cobra.Command
	// Name is the name of the page.
	Name string
	// Description has its indented lines in Markdown's code blocks. Usage is empty for a command that only
	// groups others.
	Description, Usage, Examples string
	Flags                        []Flag
}

// Flag is a flag on a page. Default is empty for a zero value.
type Flag struct{ Name, Default, Meaning string }

// Pages returns the pages of a command and of those below it, except cobra's help command and its commands
// for each shell.
func Pages(cmd *cobra.Command) []Page {
	p := Page{
		Command: cmd, Name: PageName(cmd), Description: markdown(cmp.Or(cmd.Long, cmd.Short+".")),
		Examples: unindent(cmd.Example), Flags: flagsOf(cmd.LocalFlags()),
	}
	if !cmd.HasSubCommands() || strings.Contains(cmd.Use, " ") {
		p.Usage = cmd.UseLine()
	}
	list := []Page{p}
	for _, c := range cmd.Commands() {
		if c.Name() != "help" && !c.Hidden && cmd.Name() != "completion" {
			list = append(list, Pages(c)...)
		}
	}
	return list
}

// PageName returns the name of a command's page.
func PageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

func flagsOf(set *pflag.FlagSet) []Flag {
	var list []Flag
	set.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || f.Name == "help" {
			return
		}
		value, meaning := pflag.UnquoteUsage(f)
		name := "--" + f.Name
		if value != "" {
			name += " " + value
		}
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		list = append(list, Flag{name, defaultOf(f), meaning})
	})
	return list
}

func defaultOf(f *pflag.Flag) string {
	switch f.DefValue {
	case "false", "[]", "0s":
		return ""
	}
	return f.DefValue
}

// markdown puts the indented lines of a help text into code blocks.
func markdown(text string) string {
	var out []string
	fenced := false
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		indented := strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t")
		// An empty line belongs to the block if the block continues after it.
		goesOn := line == "" && i+1 < len(lines) && strings.HasPrefix(lines[i+1], " ")
		if indented != fenced && !(fenced && goesOn) {
			fenced = !fenced
			out = append(out, "```")
		}
		out = append(out, line)
	}
	if fenced {
		out = append(out, "```")
	}
	return strings.Join(out, "\n")
}

func unindent(text string) string {
	return strings.TrimPrefix(strings.ReplaceAll(text, "\n  ", "\n"), "  ")
}
