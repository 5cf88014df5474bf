package spoolcmd

import (
	"bytes"
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/go-units"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/spool"
)

// remote is a running spool.
type remote struct {
	addr, output string
	files        rpc.Files
	http         *http.Client // nil before the first request
}

func (r *remote) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.addr, "addr", defaultAddr, "`host:port` of the spool; https://host:port if it has TLS")
	r.files = pdapi.SecurityFromEnvironment()
	pdapi.AddSecurityFlags(cmd.Flags(), &r.files)
	cmd.Flags().StringVarP(&r.output, "output", "o", "table", "how to answer: `format` table or json")
	if err := cmd.RegisterFlagCompletionFunc("output",
		cobra.FixedCompletions([]string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // the flag exists
	}
}

// connect creates the client. Only the address selects TLS, because the certificates in the environment may
// be meant for the cluster.
func (r *remote) connect() error {
	var security rpc.Security
	if strings.HasPrefix(r.addr, "https://") {
		if !r.files.Enabled() {
			return errors.New("a spool with TLS needs --cacert, --cert and --key")
		}
		if err := r.files.Check("--cacert", "--cert", "--key"); err != nil {
			return err
		}
		var err error
		if security, err = rpc.NewSecurity(r.files, zap.NewNop()); err != nil {
			return err
		}
	}
	r.addr, r.http = security.URL(r.addr), security.HTTPClient()
	return nil
}

// call sends a request. The result is the answer to a write, or the status.
func (r *remote) call(ctx context.Context, method, path string, body io.Reader, into any) error {
	if r.output != "table" && r.output != "json" {
		return errors.Errorf("--output is %q; it must be table or json", r.output)
	}
	if r.http == nil {
		if err := r.connect(); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, r.addr+path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/json")
	res, err := r.http.Do(req)
	if refused := new(rpc.HandshakeError); stderrors.As(err, &refused) {
		return errors.Annotate(refused, "no secure connection to the spool")
	}
	if err != nil {
		return errors.Annotate(err, "no spool answers; start one with `shoal spool`, or name another --addr")
	}
	defer func() { _ = res.Body.Close() }() // it is read
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return err
	}
	var refused result
	if res.StatusCode >= http.StatusBadRequest {
		if json.Unmarshal(text, &refused) != nil || refused.Error == "" {
			refused.Error = res.Status + " " + strings.TrimSpace(string(text))
		}
		return errors.New(refused.Error)
	}
	return json.Unmarshal(text, into)
}

func (r *remote) show(w io.Writer, s spool.Status) error {
	if r.output == "json" {
		enc := json.NewEncoder(w)
		enc.SetEscapeHTML(false)
		enc.SetIndent("", "  ")
		return enc.Encode(s)
	}
	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	cluster := "answers"
	if !s.Reachable {
		cluster = "does not answer"
	}
	t.AppendRow(table.Row{"scheduler", cluster})
	t.AppendRow(table.Row{"committed at once", s.Committed})
	t.AppendRow(table.Row{"kept", s.Kept})
	t.AppendRow(table.Row{"  handed over", s.HandedOver})
	for _, reason := range slices.Sorted(maps.Keys(s.Lost)) {
		t.AppendRow(table.Row{"  lost: " + reason, s.Lost[reason]})
	}
	waiting := fmt.Sprint(s.Waiting)
	if s.Oldest != nil {
		waiting += fmt.Sprintf(", the oldest for %v", time.Since(*s.Oldest).Round(time.Second))
	}
	t.AppendRow(table.Row{"  waiting", waiting})
	t.AppendRow(table.Row{"queue", units.BytesSize(float64(s.Bytes)) + " of " + units.BytesSize(float64(s.MaxSize))})
	for _, p := range s.Regions {
		name := fmt.Sprintf("region %d", p.Region)
		if p.Region == 0 {
			name = "unknown regions"
		}
		t.AppendRow(table.Row{name, fmt.Sprintf("failed %d times; next attempt in %v", p.Failures,
			max(0, time.Until(p.Next)).Round(time.Second))})
	}
	if s.Error != "" {
		t.AppendRow(table.Row{"last error", form.Printable(s.Error)})
	}
	t.SetColumnConfigs([]table.ColumnConfig{{Number: 2, WidthMax: 76}})
	_, err := fmt.Fprintln(w, t.Render())
	return err
}

// progressEvery is how often a command that waits asks again.
const progressEvery = time.Second

// await shows the progress until done returns true or the user stops it.
func (r *remote) await(cmd *cobra.Command, s spool.Status, done func(spool.Status) bool) (spool.Status, error) {
	ctx, stop := interruptible(cmd)
	defer stop()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for !done(s) {
		cmd.PrintErrf("%d of %d kept rows wait\n", s.Waiting, s.Kept)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return s, errors.New("stopped; the spool continues to hand over its rows")
		}
		s = spool.Status{} // JSON omits some fields
		if err := r.call(ctx, http.MethodGet, "/status", nil, &s); err != nil {
			return s, err
		}
	}
	return s, nil
}

func interruptible(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	ctx := cmd.Context()
	if ctx == nil {
		ctx = context.Background()
	}
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
}

func statusCommand() *cobra.Command {
	var r remote
	var wait bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show how many rows wait in a spool, and why",
		Long: `Show how many rows wait in a spool, and why.

Each kept row ends once: it is handed over to the cluster, or lost, which means that it is in the file losers.ndjson in the
spool's data directory. The reasons are:

  newer       the key has a newer value, or was deleted later
  refused     the cluster never takes the row, for instance because its key is too long
  collected   the key may have been deleted later, and gc or a restore has removed that record
  expired     the row has waited for longer than --max-age
  purged      "shoal spool purge" has given it up
  unreadable  the disk has damaged the row, which is not in the file

With --wait, the command fails if rows were lost: as long as losers.ndjson has rows, and after any unreadable row.
"shoal spool replay" writes the rows of that file; move it away when you are done with it.`,
		Example: `  shoal spool status
  shoal spool status --wait
  shoal spool status -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := interruptible(cmd)
			defer stop()
			var s spool.Status
			err := r.call(ctx, http.MethodGet, "/status", nil, &s)
			before := lostRows(s)
			if err == nil && wait {
				s, err = r.await(cmd, s, func(s spool.Status) bool { return s.Waiting == 0 })
			}
			if err != nil {
				return err
			}
			if err := r.show(cmd.OutOrStdout(), s); err != nil || !wait {
				return err
			}
			return checkLosses(s, before)
		},
	}
	r.flags(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "show the progress until no row waits; fail if rows were lost")
	return cmd
}

func lostRows(s spool.Status) uint64 { return s.Kept - s.HandedOver - s.Waiting }

// checkLosses returns an error for the losses that nobody has dealt with. The counts of a status never fall,
// so losses before the command began count only while they are in the file of losers, or can never be there.
func checkLosses(s spool.Status, before uint64) error {
	switch lost, unreadable := lostRows(s), s.Lost[spool.Unreadable]; {
	case s.LosersFile != "":
		return errors.Errorf("rows were lost, and are in %s: `shoal spool replay` writes those whose keys have not changed; "+
			"then move the file away", s.LosersFile)
	case unreadable > 0:
		return errors.Errorf("the disk has damaged %s; a new data directory resets this count", countRows(unreadable))
	case lost > before:
		return errors.Errorf("the spool has lost %s meanwhile", countRows(lost-before))
	}
	return nil
}

func purgeCommand() *cobra.Command {
	var r remote
	cmd := &cobra.Command{
		Use:   "purge",
		Short: "Give up the rows that wait in a spool",
		Long: `Give up the rows that wait in a spool: they move to the file losers.ndjson in its data directory.

"shoal spool replay" can write them from there. A row that may already be committed waits until the cluster answers.`,
		Example: `  shoal spool purge
  shoal spool replay`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := interruptible(cmd)
			defer stop()
			var s spool.Status
			if err := r.call(ctx, http.MethodPost, "/purge", nil, &s); err != nil {
				return err
			}
			until := s.Kept // rows that are kept later do not count
			s, err := r.await(cmd, s, func(s spool.Status) bool { return s.Waiting <= s.InDoubt+s.Kept-until })
			if err != nil {
				return err
			}
			return r.show(cmd.OutOrStdout(), s)
		},
	}
	r.flags(cmd)
	return cmd
}

// writer sends the rows of a file or a pipe.
type writer struct {
	remote
	consistency string
	file        rowfile.Options
	quiet       bool
}

func writeCommand() *cobra.Command {
	w := writer{file: rowfile.Options{Plain: form.Text, Limit: largestBody}}
	cmd := &cobra.Command{
		Use:   "write FILE",
		Short: "Send the rows of a file or a pipe to a spool",
		Long: `Send the rows of a file or a pipe to a spool.

FILE is what "shoal ctl kv import" reads; - is standard input. Rows of a pipe are sent when no more follow at once, so a
program can write them for as long as it runs. At the first row that is wrong or refused the command stops, and prints which
rows are written.`,
		Example: `  collect | shoal spool write - --format ndjson --consistency any
  shoal spool write users.csv --key-column id`,
		Args: cobra.ExactArgs(1),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return rowfile.Extensions, cobra.ShellCompDirectiveFilterFileExt
		},
		RunE: func(cmd *cobra.Command, args []string) error { return w.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	w.flags(cmd)
	f.StringVar(&w.consistency, "consistency", string(spool.Quorum), "what to wait for: `level` any, quorum or all")
	f.Var(&w.file.Format, "format", "what FILE is: csv or ndjson; by its name if not given")
	f.Var(&w.file.Delimiter, "delimiter", "what divides the columns of a CSV: comma, semicolon, tab or pipe; by its header if not given")
	f.Var(&w.file.Charset, "charset", "character set of FILE, such as windows-1252; UTF-8 if not given")
	f.StringVar(&w.file.KeyColumn, "key-column", "", "`column` of a CSV that is the key")
	f.StringSliceVar(&w.file.ValueColumns, "value-column", nil, "`columns` of a CSV that are the value")
	f.Var(&w.file.Plain, "encoding", "how keys and values are written where the file does not say: escaped, hex, base64 or text")
	f.BoolVar(&w.quiet, "quiet", false, "show no progress")
	for name, values := range map[string][]string{
		"consistency": spool.Levels, "format": rowfile.Formats, "delimiter": rowfile.Delimiters, "encoding": form.Names,
	} {
		if err := cmd.RegisterFlagCompletionFunc(name,
			cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)); err != nil {
			panic(err) // the flag exists
		}
	}
	return cmd
}

// The limits of one request of `spool write`.
const (
	batchRows  = 1000
	batchBytes = 1 << 20
)

// sent counts rows by the answer to them.
type sent struct {
	Committed int `json:"committed"`
	Kept      int `json:"kept"`
}

func (s sent) String() string {
	if s.Committed == 1 {
		return fmt.Sprintf("1 row is committed, and %d kept", s.Kept)
	}
	return fmt.Sprintf("%d rows are committed, and %d kept", s.Committed, s.Kept)
}

func (w *writer) run(cmd *cobra.Command, name string) error {
	src := cmd.InOrStdin()
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }() // only reads
		src = f
	}
	if format, ok := rowfile.FormatOf(name); ok && w.file.Format == "" {
		w.file.Format = format
	}
	if w.file.Format == "" {
		return errors.Errorf("--format must say what %s is: csv or ndjson", filepath.Base(name))
	}
	ctx, stop := interruptible(cmd)
	defer stop()
	rows := rowfile.NewReader(src, w.file)
	total, err := w.send(ctx, cmd, rowsOf(ctx, rows))
	if err != nil {
		return errors.Errorf("%v\n%v; the first row that is not is row %d", err, total, total.Committed+total.Kept+1)
	}
	for _, note := range rows.Notes() {
		cmd.PrintErrln(form.Printable(note))
	}
	if w.output == "json" {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(total)
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), total)
	return err
}

// read is a row, or the reason for the end.
type read struct {
	rowfile.Row
	err error
}

func rowsOf(ctx context.Context, r rowfile.Reader) <-chan read {
	rows := make(chan read, batchRows)
	go func() {
		defer close(rows)
		for {
			row, err := r.Next()
			select {
			case rows <- read{row, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return rows
}

// post writes lines of NDJSON, in several requests if the stores refuse their size, and counts them.
func (w *writer) post(ctx context.Context, body []byte, total *sent) error {
	lines := slices.Collect(bytes.Lines(body))
	return kvclient.InHalves(0, len(lines), func(from, to int) error {
		var res result
		part := bytes.NewReader(slices.Concat(lines[from:to]...))
		if err := w.call(ctx, http.MethodPost, "/write?consistency="+w.consistency, part, &res); err != nil {
			return err
		}
		if res.Status == "kept" {
			total.Kept += to - from
		} else {
			total.Committed += to - from
		}
		return nil
	})
}

// send groups rows into requests. It sends a request when it is full, or when no row follows at once.
func (w *writer) send(ctx context.Context, cmd *cobra.Command, rows <-chan read) (total sent, err error) {
	var body bytes.Buffer
	shown, pending := time.Now(), 0
	flush := func() error {
		if pending == 0 {
			return nil
		}
		if err := w.post(ctx, body.Bytes(), &total); err != nil {
			return err
		}
		body.Reset()
		pending = 0
		if !w.quiet && time.Since(shown) > 10*progressEvery {
			shown = time.Now()
			cmd.PrintErrln(total)
		}
		return nil
	}
	out, err := rowfile.NewWriter(&body, rowfile.Layout{Format: rowfile.NDJSON, Encoding: form.Base64})
	if err != nil {
		return total, err
	}
	for {
		if len(rows) == 0 || pending >= batchRows || body.Len() >= batchBytes {
			if err := flush(); err != nil {
				return total, err
			}
		}
		select {
		case next, ok := <-rows:
			switch {
			case !ok:
				return total, ctx.Err()
			case next.err == io.EOF:
				return total, flush()
			case next.err != nil:
				if err := flush(); err != nil {
					return total, err
				}
				return total, next.err
			}
			if err := out.Write(next.Row); err != nil {
				return total, err
			}
			if err := out.Flush(); err != nil {
				return total, err
			}
			pending++
		case <-ctx.Done():
			return total, ctx.Err()
		}
	}
}
