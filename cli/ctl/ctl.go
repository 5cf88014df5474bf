// Package ctl (internal) implements `shoal ctl`, which shows and changes a cluster and its data.
//
// Commands on data use Shoal's own client (connection.go). All other commands use the scheduler's HTTP API
// (act.go), with one or two files per group of commands. Answers are tables (table.go), or JSON with -o json.
// An error says what to do next (advice.go), and Tab completes commands and arguments (complete.go).
//
// The command line and `shoal ctl shell` use the same tree of commands. The command line builds it once, and
// every command opens its own connection. The shell builds it for every line, and the lines share a
// connection.
package ctl

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/rpc"
)

// options are shared by all subcommands.
type options struct {
	pd         string
	files      rpc.Files
	output     output
	timeout    time.Duration
	verbose    bool
	connection *connection
	// reached is nil until the command needs the cluster.
	reached *client.Cluster
	// keyspace is the keyspace of the command's keys; empty for keys of API version 1.
	keyspace string
	// kind is the cluster's kind of data if the command line states it. The command then does not ask the
	// scheduler, because PD cannot answer that request.
	kind registration.Data
}

// endpointsVariable is an environment variable that replaces --pd.
const endpointsVariable = "SHOAL_PD"

// usualPD is the default address of a scheduler.
const usualPD = "127.0.0.1:2379"

// Command returns `shoal ctl`.
func Command() *cobra.Command {
	cmd := treeWithShell()
	offerFlagValues(cmd)
	return cmd
}

// treeWithShell returns all commands, with flag defaults from environment variables. It registers no
// completions for flag values.
func treeWithShell() *cobra.Command {
	defaults := options{
		pd: os.Getenv(endpointsVariable), files: pdapi.SecurityFromEnvironment(), output: asTable, timeout: 10 * time.Second,
		connection: &connection{},
	}
	if defaults.pd == "" {
		defaults.pd = usualPD
	}
	cmd, opts := tree(defaults)
	cmd.AddCommand(shellCommand(opts))
	return cmd
}

// tree returns all commands except the shell, with their options. The options have the flags' values once a
// command runs.
func tree(defaults options) (*cobra.Command, *options) {
	opts := &defaults
	opts.reached = nil // a line of the shell may name another cluster
	cmd := &cobra.Command{
		Use:   "ctl",
		Short: "Show and change a cluster and its data",
		Long: `Show and change a cluster and its data.

All commands find the cluster by the address of its scheduler: --pd, or the
environment variable ` + endpointsVariable + `, or where "shoal playground" has it by default.`,
		Example: `  shoal ctl kv put hello world
  shoal ctl kv scan --prefix he -o json
  shoal ctl kv export backup.csv
  shoal ctl health
  shoal ctl store
  shoal ctl region --at hello
  shoal ctl --pd 127.0.0.1:2479 member
  shoal ctl shell`,
		Args:              onlySubcommands,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              help,
	}
	f := cmd.PersistentFlags()
	f.StringVar(&opts.pd, "pd", opts.pd, "`host:port` of the scheduler; several separated by commas; also by "+
		endpointsVariable)
	pdapi.AddSecurityFlags(f, &opts.files)
	f.VarP(&opts.output, "output", "o", "how to answer: table or json")
	f.DurationVar(&opts.timeout, "timeout", opts.timeout, "how long to wait for an answer")
	f.BoolVarP(&opts.verbose, "verbose", "v", opts.verbose, "show errors in full, with the messages of libraries")
	cmd.AddCommand(
		healthCommand(opts), pingCommand(opts), kvCommand(opts), mvccCommand(opts), txnCommand(opts), storeCommand(opts),
		regionCommand(opts),
		operatorCommand(opts), balancerCommand(opts),
		configCommand(opts), placementCommand(opts),
		topCommand(opts), hotCommand(opts), explainCommand(opts), memberCommand(opts), consistencyCommand(opts),
		recoverCommand(opts),
		upgradeCommand(opts), gcCommand(opts), dataCommand(opts), keyspaceCommand(opts), accessCommand(opts),
		watchCommand(opts), auditLogCommand(opts), leaseCommand(opts), lockCommand(opts), lockGuardCommand(),
		consumerCommand(opts), decodeCommand(opts),
		debugCommand(opts), backupCommand(opts), restoreCommand(opts), promoteCommand(opts), fenceCommand(opts),
	)
	opts.wrapCommands(cmd)
	return cmd, opts
}

// wrapCommands makes each command of a tree refuse empty words, and call leave when it ends, because a shell
// runs any number of commands in one process. It wraps RunE, because cobra skips PostRun after an error.
func (o *options) wrapCommands(cmd *cobra.Command) {
	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			if err := refuseEmpty(cmd, args); err != nil {
				return err
			}
			if o.output == asJSON {
				showNoTuples(cmd)
			}
			defer o.leave()
			return run(cmd, args)
		}
	}
	for _, sub := range cmd.Commands() {
		o.wrapCommands(sub)
	}
}

// reach returns the command's connection to the cluster.
func (o *options) reach() (_ *client.Cluster, err error) {
	if o.reached == nil {
		o.reached, err = client.New(client.Options{PD: o.pd, Files: o.files})
	}
	return o.reached, err
}

// leave closes the Cluster that reach returned. If the shell's client still uses that Cluster, closing the
// client closes it.
func (o *options) leave() {
	switch {
	case o.reached == nil:
	case o.connection != nil && o.connection.reached == o.reached:
		o.connection.ownsReached = true
	default:
		o.reached.Close()
	}
	o.reached = nil
}

// api returns a client of the scheduler.
func (o *options) api() (*pdapi.Client, error) {
	cluster, err := o.reach()
	if err != nil {
		return nil, err
	}
	return cluster.API(), nil
}

// output is the format of answers.
type output string

const (
	asTable output = "table"
	asJSON  output = "json"
)

// String, Set and Type implement pflag.Value.
func (o *output) String() string { return string(*o) }

// Set refuses unknown formats.
func (o *output) Set(name string) error {
	if name != string(asTable) && name != string(asJSON) {
		return errors.New("it must be table or json")
	}
	*o = output(name)
	return nil
}

// Type is the name of the flag's value in help texts.
func (o *output) Type() string { return "format" }

// interruptible returns a context that ends at the first Ctrl-C. A second Ctrl-C ends the process as usual,
// in case the command ignores the context.
func (o *options) interruptible(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	ctx := cmd.Context()
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return rememberRefusals(ctx), stop
}

// context returns a context that ends at the first Ctrl-C, or after --timeout.
func (o *options) context(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	ctx, stop := o.interruptible(cmd)
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	return ctx, func() { cancel(); stop() }
}

// isTerminal reports whether a person reads w, and not a program.
func isTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// print writes v as JSON, or as the table that render makes.
func (o *options) print(w io.Writer, v any, render func(t table.Writer)) error {
	if o.output == asJSON {
		enc := json.NewEncoder(w)
		enc.SetEscapeHTML(false)
		enc.SetIndent("", "  ")
		return enc.Encode(v)
	}
	width := 0
	if file, ok := w.(*os.File); ok {
		width, _, _ = term.GetSize(int(file.Fd())) // it fails for all but terminals
	}
	text := renderTable(width, render)
	if text == "" {
		return nil
	}
	_, err := fmt.Fprintln(w, form.Printable(text))
	return err
}
