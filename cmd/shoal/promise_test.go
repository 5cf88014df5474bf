package main

import (
	"fmt"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/cli/httpcmd"
	"github.com/shoal-kv/shoal/cli/schedulercmd"
	"github.com/shoal-kv/shoal/cli/spoolcmd"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/test/compat/promise"
	"github.com/shoal-kv/shoal/tools/docgen"
)

// TestPromisedCommands compares all commands, their aliases and their flags, with those that the user
// docs of the last release show.
func TestPromisedCommands(t *testing.T) {
	var have []string
	walk(command(), func(cmd *cobra.Command) {
		for _, alias := range cmd.Aliases {
			have = append(have, cmd.Parent().CommandPath()+" "+alias+" = "+cmd.CommandPath())
		}
		for _, path := range paths(cmd) {
			have = append(have, path)
			cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
				kind := f.Value.Type()
				if _, isText := f.Value.(interface{ Get() any }); isText { // pflag names a Go type, which users never see
					kind = ""
				}
				have = append(have, fmt.Sprintf("%s --%s %s", path, f.Name, kind))
				if f.Shorthand != "" {
					have = append(have, fmt.Sprintf("%s -%s = --%s", path, f.Shorthand, f.Name))
				}
			})
		}
	})
	promise.Command.Keep(t, "../../test/compat/promised/commands.txt", have)
}

// paths are all ways to write a command: by its name or an alias, below each of those of its parent.
func paths(cmd *cobra.Command) (all []string) {
	if !cmd.HasParent() {
		return []string{cmd.Name()}
	}
	for _, parent := range paths(cmd.Parent()) {
		for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
			all = append(all, parent+" "+name)
		}
	}
	return all
}

// TestPromisedConfiguration does the same for the keys of configuration files.
func TestPromisedConfiguration(t *testing.T) {
	comments, err := docgen.ReadComments("../../kv/config", "../../log", "../../internal/encryption",
		"../../cli/schedulercmd", "../../cli/spoolcmd", "../../cli/httpcmd", "../../cli/daemon")
	require.NoError(t, err)
	var have []string
	for part, defaults := range map[string]any{
		"store": config.Default(), "scheduler": schedulercmd.DefaultConfig(), "spool": spoolcmd.DefaultConfig(),
		"http": httpcmd.DefaultConfig(),
	} {
		sections, err := docgen.Sections(defaults, comments)
		require.NoError(t, err)
		for _, s := range sections {
			for _, l := range s.Lines {
				have = append(have, fmt.Sprintf("%s [%s] %s: %s", part, s.Name, l.Key, l.Kind))
			}
		}
	}
	promise.Setting.Keep(t, "../../test/compat/promised/configuration.txt", have)
}
