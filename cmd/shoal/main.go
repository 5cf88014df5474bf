// Shoal is a sharded, replicated key-value store. This is its only binary. Each command is a package below
// this one; this package connects them with their dependencies.
package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/bench"
	"github.com/shoal-kv/shoal/cli/ctl"
	"github.com/shoal-kv/shoal/cli/httpcmd"
	"github.com/shoal-kv/shoal/cli/man"
	"github.com/shoal-kv/shoal/cli/playground"
	"github.com/shoal-kv/shoal/cli/schedulercmd"
	"github.com/shoal-kv/shoal/cli/simcmd"
	"github.com/shoal-kv/shoal/cli/spoolcmd"
	"github.com/shoal-kv/shoal/cli/storecmd"
	"github.com/shoal-kv/shoal/cli/version"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/node"
)

func main() {
	if cmd, err := execute(command()); err != nil {
		status := ctl.ExitStatus(cmd, err)
		// A service that has failed must end, even if standard error blocks.
		time.AfterFunc(5*time.Second, func() { os.Exit(status) })
		fmt.Fprintf(os.Stderr, "Error: %s\n", form.Printable(err.Error()))
		os.Exit(status)
	}
}

// execute runs the command that the arguments name, and returns it. With --help, cobra shows the help of the
// last command that it knows, and ignores the rest.
func execute(root *cobra.Command) (*cobra.Command, error) {
	cmd, err := root.ExecuteC()
	if err != nil {
		return cmd, err
	}
	words, help := cmd.Flags().Args(), cmd.Flags().Lookup("help")
	if help != nil && help.Changed && len(words) > 0 && cmd.HasSubCommands() {
		if takesID(cmd) && !strings.ContainsAny(words[0], "0123456789") { // neither an id nor an address
			return cmd, requireSubcommand(cmd, words)
		}
		return cmd, cmd.ValidateArgs(words)
	}
	return cmd, nil
}

// command returns the whole tree of commands.
func command() *cobra.Command {
	root := &cobra.Command{
		Use:   "shoal",
		Short: "A sharded, replicated key-value store",
		Long: `Shoal is a sharded, replicated key-value store with serializable transactions, watches, leases and locks. It has
clients for Go, Python and TypeScript, and serves any other language over HTTP.

Start with "shoal playground", which runs a whole cluster on this machine until Ctrl-C. In another terminal "shoal ctl" looks at
the cluster and its data. A cluster on several machines is one "shoal scheduler", or three, and a "shoal store" on each. Programs
in other languages than Go also need a gateway, "shoal http".`,
		Example: `  shoal playground
  shoal ctl kv put hello world
  shoal ctl kv get hello
  shoal ctl store`,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	showVersion := root.Flags().BoolP("version", "V", false, "print the version and exit")
	root.RunE = func(cmd *cobra.Command, _ []string) error {
		if *showVersion {
			version.Print(cmd.OutOrStdout())
			return nil
		}
		return cmd.Help()
	}
	root.AddCommand(
		playground.Command(node.WithEngine(config.EngineBadger, openBadger)), storecmd.Command(startStore, checkStore),
		schedulercmd.Command(), httpcmd.Command(),
		spoolcmd.Command(), ctl.Command(), bench.Command(), simcmd.Command(), version.Command(), man.GenCommand(),
	)
	finish(root)
	return root
}
