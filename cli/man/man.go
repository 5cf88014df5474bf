// Package man (internal) writes manual pages of the commands.
package man

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/version"
)

// GenCommand returns `shoal gen`. It looks up the root only when it runs, because it is part of the same
// tree.
func GenCommand() *cobra.Command {
	gen := &cobra.Command{Use: "gen", Short: "Write manual pages"}
	var dir string
	man := &cobra.Command{
		Use:   "man",
		Short: "Write a manual page for each command",
		Long:  "Write a manual page for each command into a directory, which is made if it is not there.",
		Example: `  shoal gen man --path ~/.local/share/man/man1
  man shoal-playground`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			n, err := WriteMan(cmd.Root(), dir)
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%d pages in %s\n", n, dir)
			return nil
		},
	}
	man.Flags().StringVar(&dir, "path", "man/man1", "`directory` to write into")
	gen.AddCommand(man)
	return gen
}

// WriteMan writes a page for each command below root and returns the number of pages.
func WriteMan(root *cobra.Command, dir string) (int, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return 0, errors.WithStack(err)
	}
	pages := Pages(root)
	for _, p := range pages {
		if err := os.WriteFile(filepath.Join(dir, p.Name+".1"), []byte(p.roff()), 0o644); err != nil {
			return 0, errors.WithStack(err)
		}
	}
	return len(pages), nil
}

// roff returns the page in troff's man macros.
func (p Page) roff() string {
	var w strings.Builder
	fmt.Fprintf(&w, ".TH %s 1 \"\" \"Shoal %s\" \"Shoal\"\n", quoteRoff(strings.ToUpper(p.Name)), version.Release)
	fmt.Fprintf(&w, ".SH NAME\n%s \\- %s\n", roff(p.Name), roff(p.Short))
	if p.Usage != "" {
		fmt.Fprintf(&w, ".SH SYNOPSIS\n.nf\n%s\n.fi\n", roff(p.Usage))
	}
	fmt.Fprintf(&w, ".SH DESCRIPTION\n%s\n", paragraphs(p.Description))
	if len(p.Flags) > 0 {
		fmt.Fprintf(&w, ".SH OPTIONS\n")
		for _, f := range p.Flags {
			if f.Default != "" {
				f.Meaning += " (default " + f.Default + ")"
			}
			fmt.Fprintf(&w, ".TP\n\\fB%s\\fR\n%s\n", roff(f.Name), roff(f.Meaning))
		}
	}
	if p.Examples != "" {
		fmt.Fprintf(&w, ".SH EXAMPLES\n.nf\n%s\n.fi\n", roff(p.Examples))
	}
	if list := p.related(); len(list) > 0 {
		fmt.Fprintf(&w, ".SH SEE ALSO\n%s\n", roff(strings.Join(list, ", ")))
	}
	return w.String()
}

// related returns the pages of the parent command and of the direct subcommands.
func (p Page) related() (list []string) {
	if parent := p.Parent(); parent != nil {
		list = append(list, PageName(parent)+"(1)")
	}
	for _, c := range Pages(p.Command)[1:] {
		if c.Parent() == p.Command {
			list = append(list, c.Name+"(1)")
		}
	}
	return list
}

// paragraphs formats a description; its code blocks stay unchanged.
func paragraphs(text string) string {
	var out []string
	fenced := false
	for line := range strings.SplitSeq(text, "\n") {
		switch {
		case line == "```" && !fenced:
			fenced, line = true, ".nf"
		case line == "```":
			fenced, line = false, ".fi"
		case line == "" && !fenced:
			line = ".PP"
		default:
			line = roff(line)
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

// roff escapes text that troff would read as a command.
func roff(text string) string {
	text = strings.ReplaceAll(text, `\`, `\e`)
	text = strings.ReplaceAll(text, "-", `\-`)
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'") {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}

func quoteRoff(s string) string { return `"` + roff(s) + `"` }
