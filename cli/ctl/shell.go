package ctl

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shoal-kv/shoal/cli/ctl/shell"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func shellCommand(opts *options) *cobra.Command {
	var keepGoing bool
	cmd := &cobra.Command{
		Use:   "shell",
		Short: "Type commands one after the other, with history and completion",
		Long: `Type commands one after the other, with history and completion. Lines such as
kv get and kv put reuse their connections to the cluster.

A line is any "shoal ctl" command without those two words: kv get hello. The
flags given to the shell itself hold for all lines that do not say otherwise.
Words with blanks go between '…' or "…"; a backslash may stand as it is (kv get
a\x00b); # begins a comment. There are no pipes and no redirections.

Tab completes commands, flags, and ids of stores and regions. Ctrl-C ends the
running command, exit or Ctrl-D the shell. History is kept in
~/.local/state/shoal/ctl_history (or below $XDG_STATE_HOME), except for lines
that begin with a blank.

When standard input is no terminal, its lines are run as a script: it stops at
the first command that fails, with exit code 1, unless --keep-going is set.`,
		Example: `  shoal ctl shell
  shoal ctl shell --pd 127.0.0.1:2479 -o json
  shoal ctl shell < script
  printf 'kv put a 1\nkv get a\n' | shoal ctl shell`,
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			shared := *opts
			shared.connection = &connection{keep: true}
			defer shared.connection.close()
			s := shell.Shell{Tree: shared.shellTree, Completing: offerFlagValues, Out: cmd.OutOrStdout(), Err: cmd.ErrOrStderr()}
			ctx := cmd.Context()
			if ctx == nil {
				ctx = context.Background()
			}
			if in, ok := cmd.InOrStdin().(*os.File); ok && term.IsTerminal(int(in.Fd())) {
				shared.greet(ctx, cmd)
				return s.Terminal(ctx, "shoal> ", historyFile())
			}
			return s.Script(ctx, files.Text(cmd.InOrStdin()), keepGoing)
		},
	}
	cmd.Flags().BoolVar(&keepGoing, "keep-going", false, "run a script to its end, and fail then if any command failed")
	return cmd
}

// shellTree returns the commands for one line; their defaults are the shell's own flags.
func (o *options) shellTree() *cobra.Command {
	cmd, _ := tree(*o)
	cmd.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "shoal ctl"}
	return cmd
}

// greet reports whether a cluster answers, and shows how to begin.
func (o *options) greet(ctx context.Context, cmd *cobra.Command) {
	defer o.leave()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	pd, err := o.api()
	var stores []api.Store
	if err == nil {
		stores, err = pd.Stores(ctx)
	}
	if err != nil {
		cmd.PrintErrf("%v\n", err)
	} else {
		up := 0
		for _, s := range stores {
			if s.Store.StateName == "Up" {
				up++
			}
		}
		cmd.PrintErrf("The cluster at %s has %s, %d of them up.\n", o.pd, form.Count(len(stores), "store"), up)
	}
	cmd.PrintErrln(`"help" lists the commands, Tab completes, Ctrl-D leaves.`)
}

// historyFile is the file for the shell's lines; empty if the user has no home directory.
func historyFile() string {
	state := os.Getenv("XDG_STATE_HOME")
	if state == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		state = filepath.Join(home, ".local", "state")
	}
	return filepath.Join(state, "shoal", "ctl_history")
}
