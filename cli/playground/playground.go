// Package playground (internal) implements `shoal playground`, which runs a whole cluster on this machine.
//
// Schedulers and stores are child processes of the same binary, so that each can be killed, watched and
// restarted as in production (processes.go). The playground reads the configuration files, chooses addresses
// and checks that they are free, saves the command lines, and starts the schedulers and the stores. It asks
// the schedulers until every region has all its replicas, and prints "ready:". Then it waits for the user to
// stop it. Meanwhile it reports each child that ends, and adds and removes stores when another process asks
// for it (control.go, grow.go; scale.go has the commands that ask). At the end it stops the stores before the
// schedulers, and deletes the data unless the user asked to keep it.
//
// With --in-process the same cluster runs in this process, on package local (inside.go). It needs less
// memory, and its stores cannot be killed one by one. The steps are the same except for the command lines.
//
// One goroutine, which also starts the children, prints everything; the others only send events to it.
package playground

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/kv/node"
	"github.com/shoal-kv/shoal/local"
	"github.com/shoal-kv/shoal/rpc"
)

// Options are the values of the flags.
type Options struct {
	Stores, Schedulers int
	// SchedulerPort and StorePort are the first ports of schedulers and stores; 0 means the default. PortOffset
	// is added to all ports.
	SchedulerPort, StorePort, PortOffset int
	Host                                 string
	StoreConfig, SchedulerConfig         string // files
	DataDir, Tag                         string
	Engine                               string // the configuration's engine if empty
	// FreePorts replaces all ports by free ones.
	FreePorts bool
	// EnableTxn makes a new cluster hold transactions. Otherwise its first write decides.
	EnableTxn bool
	// InProcess runs all stores and schedulers in this process.
	InProcess bool
	// TLS encrypts all connections, with certificates that the playground makes.
	TLS bool
	// NoHTTP omits the HTTP gateway.
	NoHTTP bool
	// Encrypt turns on encryption at rest, with a master key that the playground makes.
	Encrypt bool
	// ReadyWithin is a timeout in seconds; 0 means no timeout.
	ReadyWithin int
	Mode        string
	Verbose     bool

	// Binary runs the stores and schedulers; empty means this program.
	Binary string
	// Ready is called with the schedulers' addresses when every region has all its replicas; nil means nothing.
	Ready func(pd string)

	output        string    // table or json
	answer        io.Writer // gets the line of -o json; nil without that flag
	stopWithStdin bool
	free          map[int]string // with FreePorts, the address that replaces each port

	files       rpc.Files     // the certificates of all parts and of the playground; none for plain text
	masterKey   string        // the file of that key; empty without Encrypt
	nodeOptions []node.Option // options for stores in this process only
}

// Command returns `shoal playground`. The options apply to stores in this process: they add the engines that
// package node does not know.
func Command(nodeOptions ...node.Option) *cobra.Command {
	opts := Options{nodeOptions: nodeOptions}
	cmd := &cobra.Command{
		Use:   "playground",
		Short: "Start a whole cluster on this machine",
		Long: `Start schedulers and stores on this machine, each a process of its own, and stop them with Ctrl-C.

When every region has all its replicas, a line beginning "ready:" names the address for --pd and for clients. Data is removed
at the end, unless --data-dir or --tag keeps it; with the same directory a later playground goes on where this one stopped.
The logs and the exact command lines of all processes are in the data directory, so that a process that was killed can be
started again by hand.

The playground also serves the keys over HTTP, as "shoal http" does.

With -o json, standard output gets one line when the cluster is ready, and all other text goes to standard error. The line has
the fields "pd" (a list of host:port), "http" and "dashboard" (URLs), and "dir".

With --tls each connection needs a certificate, also those of clients. When the cluster is ready, the command prints which.

With --in-process the cluster is one process, which takes about a quarter of the memory; data directories are the same.

The files of --kv.config and --pd.config are those of "shoal store" and "shoal scheduler". Names, addresses, directories and log
files of the parts are the playground's own; it ignores these keys in the file.`,
		Example: `  shoal playground
  shoal playground --pd 3
  shoal playground --kv 5 --data-dir ./cluster --port-offset 100
  shoal playground --kv 1 --in-process --engine mem
  shoal playground --in-process --free-ports -o json
  shoal playground --tls --encrypt
  shoal playground --kv.config store.toml --pd.config scheduler.toml
  shoal playground scale-out --kv 2
  shoal playground scale-in --name store-1`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			signals := make(chan os.Signal, 4)
			signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
			defer signal.Stop(signals)
			if opts.stopWithStdin {
				stopAtEnd(cmd.InOrStdin(), signals)
			}
			switch opts.output {
			case "table":
				return Run(&opts, cmd.OutOrStdout(), signals)
			case "json":
				opts.answer = cmd.OutOrStdout()
				return Run(&opts, cmd.ErrOrStderr(), signals)
			}
			return errors.Errorf("--output is %q; it must be table or json", opts.output)
		},
	}
	opts.register(cmd.Flags())
	for _, fixed := range []string{"port-offset", "pd.port", "kv.port"} {
		cmd.MarkFlagsMutuallyExclusive("free-ports", fixed)
	}
	cmd.AddCommand(displayCommand(), scaleOutCommand(), scaleInCommand())
	return cmd
}

func (o *Options) register(f *pflag.FlagSet) {
	f.SortFlags = false
	f.IntVar(&o.Stores, "kv", 3, "`number` of stores")
	f.IntVar(&o.Schedulers, "pd", 1, "`number` of schedulers; 3 go on when one is lost")
	f.BoolVar(&o.EnableTxn, "enable-txn", false,
		"let the cluster hold transactions even if its first write is a raw key")
	f.BoolVar(&o.InProcess, "in-process", false, "run everything in this one process, which takes less memory")
	f.BoolVar(&o.TLS, "tls", false, "encrypt all connections, with certificates that are made in the data directory")
	f.BoolVar(&o.NoHTTP, "no-http", false, "do not serve the keys over HTTP, at port 8379")
	f.BoolVar(&o.Encrypt, "encrypt", false, "encrypt all data on disk, with a master key that is made in the data directory")
	f.StringVar(&o.DataDir, "data-dir", "", "`directory` to keep data and logs in (default: a temporary one)")
	f.StringVar(&o.Tag, "tag", "", "`name` under which data is kept: the same as --data-dir data/NAME")
	f.StringVar(&o.Engine, "engine", "",
		"`library` that keeps the stores' data: pebble, badger (can lose acknowledged writes) or mem (default: pebble)")
	f.StringVar(&o.StoreConfig, "kv.config", "", "configuration `file` of every store")
	f.StringVar(&o.SchedulerConfig, "pd.config", "", "configuration `file` of every scheduler")
	f.StringVar(&o.Host, "host", "127.0.0.1", "`host` to listen on")
	f.IntVar(&o.SchedulerPort, "pd.port", clientPort, "first `port` of the schedulers, which take two each")
	f.IntVar(&o.StorePort, "kv.port", storePort, "first `port` of the stores; their status pages are at 20180…")
	f.IntVar(&o.PortOffset, "port-offset", 0, "`number` added to all ports, for a second cluster beside the first")
	f.BoolVar(&o.FreePorts, "free-ports", false, "choose ports that are free, for a new cluster beside any others")
	f.StringVarP(&o.output, "output", "o", "table", "`format` of the addresses: table or json")
	f.BoolVar(&o.stopWithStdin, "stop-with-stdin", false, "stop when standard input ends, as a pipe does with its program")
	f.IntVar(&o.ReadyWithin, "db.timeout", 0,
		"`seconds` after which a cluster that is not ready is given up; 0 means never")
	f.BoolVarP(&o.Verbose, "verbose", "v", false, "print the command line of each process")
	f.StringVar(&o.Mode, "mode", "", "accepted for compatibility; only tikv-slim")
	f.Bool("without-monitor", true, "accepted for compatibility; there is no monitor")
}

// playground is one run.
type playground struct {
	*Options
	configs *configs
	out     io.Writer
	dir     string
	specs   []*spec // the schedulers first
	signals <-chan os.Signal

	members members      // starts and stops stores
	orders  <-chan order // from other processes; nil if the socket could not be opened
	exits   chan *child  // ended child processes
	fatal   <-chan error // the error that stops the cluster in this process
}

// Run starts a cluster. It returns nil when a signal has stopped it, or an error when it cannot continue.
func Run(opts *Options, out io.Writer, signals <-chan os.Signal) (err error) {
	if err := opts.validate(); err != nil {
		return err
	}
	if opts.FreePorts {
		if err := opts.chooseFreePorts(); err != nil {
			return err
		}
	}
	p := &playground{Options: opts, out: out, signals: signals}
	if p.configs, err = opts.loadConfigs(); err != nil {
		return err
	}
	if opts.Binary == "" {
		if opts.Binary, err = os.Executable(); err != nil {
			return errors.Annotate(err, "cannot find this program's own file")
		}
	}
	remove, err := p.makeDir()
	if err != nil {
		return err
	}
	defer remove()
	lock, err := lockDir(p.dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := opts.requireSameGroup(p.dir, p.configs.store.Storage.Engine); err != nil {
		return err
	}
	if err := p.makeCertificates(); err != nil {
		return err
	}
	if err := p.makeMasterKey(); err != nil {
		return err
	}
	p.keepStores()
	p.specs = opts.plan(p.dir)
	if err := requireFree(p.specs); err != nil {
		return err
	}
	if opts.InProcess {
		return p.runInside()
	}
	return p.runProcesses()
}

// makeDir finds or makes the data directory, and returns the function that cleans it up at the end.
func (p *playground) makeDir() (remove func(), err error) {
	p.dir = p.DataDir
	if p.Tag != "" {
		p.dir = filepath.Join("data", p.Tag)
	}
	if p.dir != "" {
		if p.dir, err = filepath.Abs(p.dir); err != nil {
			return nil, errors.WithStack(err)
		}
		return func() {}, errors.Annotate(os.MkdirAll(p.dir, 0o700), "cannot make the data directory")
	}
	if p.dir, err = os.MkdirTemp("", "shoal-playground-"); err != nil {
		return nil, errors.Annotate(err, "cannot make a temporary directory")
	}
	return func() {
		if err := os.RemoveAll(p.dir); err != nil {
			p.printf("cannot remove %s: %v\n", p.dir, err)
		}
	}, nil
}

// keepStores includes all stores that have data in the directory. There may be more of them than requested,
// because stores can be added while a playground runs.
func (p *playground) keepStores() {
	for i := p.Stores; i < maxStores; i++ {
		if _, err := os.Stat(filepath.Join(p.dir, local.StoreName(i))); err == nil {
			p.printf("%s has data in %s, so it is started, too\n", local.StoreName(i), p.dir)
			p.Stores = i + 1
		}
	}
}

// watch prints events until the playground ends.
func (p *playground) watch() error {
	pd := addresses(p.specs)
	api, err := pdapi.NewSecure(pd, p.files)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	missing := make(chan string)
	var poller sync.WaitGroup
	poller.Go(func() { waitReady(ctx, api, p.Stores, missing) })
	defer poller.Wait()
	defer cancel()
	var late <-chan time.Time
	if p.ReadyWithin > 0 {
		late = time.After(time.Duration(p.ReadyWithin) * time.Second)
	}
	if c, err := p.startControl(); err == nil {
		defer c.close()
	} else {
		p.printf("this playground cannot be scaled while it runs: %v\n", err)
	}
	ready := false
	for {
		select {
		case s := <-p.signals:
			p.printf("stopping (%v); once more to stop at once\n", s)
			return nil
		case err := <-p.fatal:
			return err
		case o := <-p.orders:
			value, err := o.do()
			o.done <- answer{value, err}
		case c := <-p.exits:
			if c.leaving {
				continue
			}
			p.reportDeath(c)
			switch {
			case !ready && !c.store:
				return errors.Errorf("the %s did not come up", c.name)
			case p.isOver():
				return errors.New("no store is left, so the whole playground has stopped: start the playground again")
			}
		case what := <-missing:
			if what != "" {
				p.printf("waiting: %s\n", what)
				continue
			}
			ready, late = true, nil
			gateway, stopGateway := p.startGateway(pd)
			defer stopGateway()
			if p.Ready != nil {
				p.Ready(pd)
			}
			p.printStoreIDs(ctx)
			p.printReady(pd, gateway)
			if err := p.printAddresses(pd, gateway); err != nil {
				return err
			}
		case <-late:
			return errors.Errorf("the cluster is not ready after %d s (--db.timeout): %s",
				p.ReadyWithin, whatIsMissing(ctx, api, p.Stores))
		}
	}
}

// printReady prints the address of the schedulers, and commands to try.
func (p *playground) printReady(pd, gateway string) {
	p.printf("ready: %s\n", pd)
	first, _, _ := strings.Cut(pd, ",")
	certificate, curl := "", ""
	if p.files.Enabled() {
		p.printf("  every client needs a certificate; for the commands below:\n  export %s\n", p.variables())
		certificate = `--cacert "$SHOAL_CACERT" --cert "$SHOAL_CERT" --key "$SHOAL_KEY" `
	}
	if gateway != "" { // the command only reads: a write would make the cluster hold transactions, and refuse raw keys
		curl = fmt.Sprintf("       curl %s%s/v1/scan\n", certificate, gateway)
	}
	p.printf("  see  %s/dashboard\n  try  %s kv put hello world\n       %s store\n%s  stop with Ctrl-C\n",
		p.url(first), p.ctl(pd), p.ctl(pd), curl)
}

// printTable prints the stores and schedulers.
func (p *playground) printTable() {
	t := table.NewWriter()
	t.SetOutputMirror(p.out)
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"process", "pid", "address", "status", "log"})
	for _, s := range p.specs {
		status := p.url(s.status) + "/config" // /status returns an empty page
		if !s.store {
			status = p.url(s.status) + "/pd/api/v1/stores"
		}
		t.AppendRow(table.Row{s.name, p.members.pid(s), s.addr, status, s.log})
	}
	t.Render()
}

// printStoreIDs prints the ID of each store. A process gets its name before the scheduler allocates the ID,
// so a user who kills store-1 would otherwise look for the wrong store. The line has the form name=ID,
// because scripts find a store's row of the table by searching for the name as a separate word.
func (p *playground) printStoreIDs(ctx context.Context) {
	all := p.describe()
	ids, _ := all.storeIDs(ctx) // without an answer, the line is omitted
	var list []string
	for _, s := range p.specs {
		if id := ids[s.name]; id != 0 {
			list = append(list, fmt.Sprintf("%s=%d", s.name, id))
		}
	}
	if len(list) > 0 {
		p.printf("IDs in ctl and the dashboard: %s\n", strings.Join(list, ", "))
	}
}

func (p *playground) printf(format string, args ...any) { fmt.Fprintf(p.out, format, args...) }

// ctl returns the ctl command for this cluster, without the address if it is the default.
func (p *playground) ctl(pd string) string {
	if pd == fmt.Sprintf("127.0.0.1:%d", clientPort) {
		return shortName(p.Binary) + " ctl"
	}
	return shortName(p.Binary) + " ctl --pd " + pd
}

// shortName returns the name by which the user probably calls the program.
func shortName(binary string) string {
	wd, err := os.Getwd()
	if err != nil {
		return binary
	}
	if rel, err := filepath.Rel(wd, binary); err == nil && len(rel) < len(binary) {
		return rel
	}
	return binary
}
