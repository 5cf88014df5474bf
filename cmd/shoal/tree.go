package main

import (
	"cmp"
	stderrors "errors"
	"fmt"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/cli/ctl"
	"github.com/shoal-kv/shoal/kv/config"
)

// finish adds the common behaviour to all commands: errors on the command line suggest what was probably
// meant and where the help is, and the shell completes arguments.
func finish(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	if help, _, err := root.Find([]string{"help"}); err == nil {
		help.Args = requireTopic
	}
	root.SetFlagErrorFunc(flagError)
	root.PersistentPreRunE = refuseURLs
	usage := strings.Replace(root.UsageTemplate(), "{{if .Runnable}}",
		`{{if and .Runnable (not (index .Annotations "`+groupOnly+`"))}}`, 1)
	root.SetUsageTemplate(strings.ReplaceAll(usage, "FlagUsages ", fmt.Sprintf("FlagUsagesWrapped %d ", helpWidth)))
	show := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		long := cmd.Long
		cmd.Long = refill(long, helpWidth)
		show(cmd, args)
		cmd.Long = long
	})
	walk(root, func(cmd *cobra.Command) {
		cmd.InitDefaultHelpFlag()
		switch {
		case cmd.HasSubCommands() && cmd.Runnable() && strings.Contains(cmd.Use, " "):
			cmd.Args = orSubcommand(cmd.Args)
		case cmd.HasSubCommands():
			cmd.Args = requireSubcommand
			if !cmd.Runnable() {
				cmd.Annotations = map[string]string{groupOnly: "true"}
				cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
			}
		case cmd.Args != nil && cmd.Name() != "help":
			cmd.Args = explainArgs(cmd.Args)
		}
		complete(cmd)
	})
	explainCompletion(root)
}

// helpWidth is the width of help texts in columns.
const helpWidth = 100

// refill wraps a paragraph again if one of its lines is wider than width. Paragraphs with an indented line
// stay unchanged.
func refill(text string, width int) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, p := range paragraphs {
		wide := false
		for line := range strings.SplitSeq(p, "\n") {
			wide = wide || len([]rune(line)) > width
		}
		if wide && !strings.Contains("\n"+p, "\n ") {
			paragraphs[i] = refilled(p, width)
		}
	}
	return strings.Join(paragraphs, "\n\n")
}

func refilled(paragraph string, width int) string {
	lines := []string{""}
	for word := range strings.FieldsSeq(paragraph) {
		last := &lines[len(lines)-1]
		switch {
		case *last == "":
			*last = word
		case len([]rune(*last))+1+len([]rune(word)) <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return strings.Join(lines, "\n")
}

// groupOnly marks a command that only groups others. It must still be runnable, because cobra would otherwise
// show the help for any argument.
const groupOnly = "group-only"

// walk visits a command and all below it, in the order of the help.
func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, c := range cmd.Commands() {
		walk(c, visit)
	}
}

// requireSubcommand refuses the arguments of a command that only groups others.
func requireSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names = append(names, c.Name())
		}
	}
	err := errors.Errorf("%q is not a command of %s, which has %s", args[0], cmd.CommandPath(), strings.Join(names, ", "))
	if meant := cmp.Or(ctl.Meant(cmd, args[0]), config.Nearest(args[0], names)); meant != "" {
		err = errors.Errorf("%q is not a command of %s; did you mean %q?", args[0], cmd.CommandPath(), meant)
	}
	return readOn(cmd, err)
}

// orSubcommand is for a command that has both arguments and subcommands: an argument that resembles a
// subcommand is an error that suggests it.
func orSubcommand(own cobra.PositionalArgs) cobra.PositionalArgs {
	own = explainArgs(own)
	return func(cmd *cobra.Command, args []string) error {
		var names []string
		for _, c := range cmd.Commands() {
			names = append(names, c.Name())
		}
		if len(args) > 0 && (config.Nearest(args[0], names) != "" || takesID(cmd) && ctl.Meant(cmd, args[0]) != "") {
			return requireSubcommand(cmd, args)
		}
		return own(cmd, args)
	}
}

// takesID reports whether a command's argument is an ID or an address, and so never a plain word.
func takesID(cmd *cobra.Command) bool {
	return strings.HasSuffix(cmd.Use, "[ID]") || strings.HasSuffix(cmd.Use, "[STORE]")
}

// requireTopic refuses to show the help of an unknown command.
func requireTopic(help *cobra.Command, args []string) error {
	cmd, rest, err := help.Root().Find(args)
	if err != nil {
		return errors.WithStack(err)
	}
	return requireSubcommand(cmd, rest)
}

// explainArgs adds the command's usage to errors about its arguments.
func explainArgs(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if err != nil && !strings.Contains(cmd.Use, " ") {
			err = errors.Errorf("%s takes flags only, and %q is none", cmd.CommandPath(), args[0])
		}
		return readOn(cmd, err)
	}
}

// flagError suggests the flag that was probably meant.
func flagError(cmd *cobra.Command, err error) error {
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasSubCommands() && !strings.Contains(cmd.Use, " ") {
		return requireSubcommand(cmd, words) // the flag may be right for the command that was meant
	}
	var unknown *pflag.NotExistError
	if stderrors.As(err, &unknown) {
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
		if meant := config.Nearest(unknown.GetSpecifiedName(), names); meant != "" {
			err = errors.Errorf("%v; did you mean --%s?", err, meant)
		}
		if word := unknown.GetSpecifiedShortnames(); word != "" && strings.Trim(word, "0123456789.") == "" {
			err = errors.Errorf("-%s looks like a flag; a -- before the arguments makes it a value: %s -- … -%s", word,
				cmd.CommandPath(), word)
		}
	}
	return readOn(cmd, err)
}

// readOn adds where the help is, and the usage of a command with arguments.
func readOn(cmd *cobra.Command, err error) error {
	switch {
	case err == nil:
		return nil
	case strings.Contains(cmd.Use, " "):
		return errors.Errorf("%v\nUsage: %s\nSee `%s --help`", err, cmd.UseLine(), cmd.CommandPath())
	}
	return errors.Errorf("%v\nSee `%s --help`", err, cmd.CommandPath())
}
