package ctl

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Export reads a range page by page, and writes each page to a file while it reads the next one. The file has
// a temporary name until it is complete.

// export holds the flags of `kv export`.
type export struct {
	*kv
	start, end, prefix string // as given on the command line
	file               rowfile.Layout
	quiet, outside     bool
	stated             string // the value of --kind
	leased             int64  // the keys that were left out
}

func (k *kv) exportCommand() *cobra.Command {
	e := export{kv: k, file: rowfile.Layout{Encoding: form.Escaped}}
	cmd := &cobra.Command{
		Use:   "export FILE",
		Short: "Write the keys of a range and their values to a CSV or NDJSON file",
		Long: `Write the keys of a range and their values to a CSV or NDJSON file, in the order
of the keys.

FILE ends in .csv, .tsv, .ndjson or .jsonl, or --format names its format; - is standard
output. The file says in which form its keys and values are (--encoding), so
that "kv import" reads back exactly the bytes that there were. A file is written
under another name and renamed when it is complete: FILE is the old one or a
whole new one.

A file has the keys of one keyspace, or those outside of keyspaces. So in a cluster
with keyspaces, the command needs --keyspace, --outside-keyspaces, or a range that has keys.
"shoal ctl backup" saves a whole cluster.

A spreadsheet runs a cell that begins with =, +, - or @ as a formula. In the form
escaped such a beginning is written as \x3d and the like, unless the cell is a
plain number such as -5. Text is written as it is, also what a spreadsheet runs:
choose it only for data that you trust, or for other programs.

Of transactions the file is a snapshot: all that was committed when the export
began, or at --at. Raw keys have no versions: they are read page by page, and what
is written meanwhile may be in the file or not.

A key with a TTL is written with its deadline, for which a CSV has a third column if
keys of the range can expire. The keys of leases, such as locks, are left out.`,
		Example: `  shoal ctl kv export all.csv
  shoal ctl kv export users.ndjson --prefix user/
  shoal ctl kv export - --format csv --start a --end m | gzip > a-m.csv.gz
  shoal ctl kv export binary.csv --encoding base64`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeRowFile,
		RunE:              func(cmd *cobra.Command, args []string) error { return e.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.StringVar(&e.start, "start", "", "`key` to begin with; the first one if empty")
	f.StringVar(&e.end, "end", "", "`key` to stop before; after the last one if empty")
	f.StringVar(&e.prefix, "prefix", "", "export the keys that begin with this `key`")
	f.Var(&e.file.Format, "format", "what FILE is: csv or ndjson; by its name if not given")
	f.Var(&e.file.Encoding, "encoding", "how keys and values are written in the file: escaped, hex, base64 or text")
	f.StringVar(&e.stated, "kind", "", "`kind` of data, raw or txn, for a cluster that cannot be asked for it: one of TiKV")
	f.BoolVar(&e.outside, "outside-keyspaces", false, "in a cluster with keyspaces: export the keys that belong to none")
	f.BoolVar(&e.quiet, "quiet", false, "show no progress")
	return cmd
}

func (e *export) run(cmd *cobra.Command, name string) (err error) {
	if e.file.Format, err = fileFormat(name, e.file.Format); err != nil {
		return err
	}
	if strings.EqualFold(filepath.Ext(name), ".tsv") {
		e.file.Delimiter = '\t'
	}
	r, err := e.keyRange()
	if err != nil {
		return err
	}
	if err := e.stateKind(); err != nil {
		return err
	}
	ctx, stop := e.interruptible(cmd)
	defer stop()
	p := newProgress(cmd.ErrOrStderr(), "exported", 0, e.quiet)
	write := func(w io.Writer) error {
		if err := e.checkWhole(cmd, r); err != nil {
			return err
		}
		err := e.withKV(ctx, func(data records) error { return e.copy(ctx, data, r, w, p) })
		if err == nil && p.rows == 0 { // the range is probably that of a keyspace
			return errors.Annotate(e.checkWhole(cmd, keyrange.Range{}), "the range has no keys outside of keyspaces")
		}
		return err
	}
	if name == "-" {
		err = write(cmd.OutOrStdout())
	} else {
		err = replaceFile(name, write)
	}
	if err != nil {
		p.end()
		return err
	}
	p.summary()
	if e.leased > 0 {
		cmd.PrintErrf("left out %s of leases, which no program would renew after an import\n", form.Count(e.leased, "key"))
	}
	if e.output == asJSON && name != "-" {
		o := p.outcome()
		o.Leased = e.leased
		return e.print(cmd.OutOrStdout(), o, nil)
	}
	return nil
}

// checkWhole refuses an export that looks like one of the whole cluster, and would lack all keyspaces.
func (e *export) checkWhole(cmd *cobra.Command, r keyrange.Range) error {
	if e.keyspace != "" && e.outside {
		return errors.New("--outside-keyspaces contradicts --keyspace")
	}
	if e.keyspace != "" || e.outside || len(r.Start)+len(r.End) > 0 {
		return nil
	}
	ctx, cancel := e.context(cmd)
	defer cancel()
	data, err := e.heldData(ctx)
	if data == registration.KeyspaceData {
		return errors.New("the cluster has keyspaces, whose keys the file would lack: export each with --keyspace, " +
			"and the other keys with --outside-keyspaces; " + e.ctl("backup") + " saves them all")
	}
	return e.explain(ctx, err)
}

// stateKind applies --kind.
func (e *export) stateKind() error {
	switch {
	case e.stated != "" && e.chosen != "" && e.chosen != keySet(e.stated):
		return errors.Errorf("--kind %s contradicts --txn=%s", e.stated, &e.chosen)
	case e.stated == "txn":
		e.kind, e.chosen = registration.TxnData, txnKeys
	case e.stated == "raw":
		e.kind, e.chosen = registration.RawData, rawKeys
	case e.stated != "":
		return errors.Errorf("--kind is %q; it must be raw or txn", e.stated)
	}
	return nil
}

// keyRange parses the range of keys.
func (e *export) keyRange() (r keyrange.Range, err error) {
	if e.prefix != "" {
		if e.start != "" || e.end != "" {
			return r, errors.New("--prefix sets both ends of the range: omit --start and --end")
		}
		return e.parsePrefix(e.prefix)
	}
	if r.Start, err = e.parseFlag("start", e.start); err != nil {
		return r, err
	}
	r.End, err = e.parseFlag("end", e.end)
	return r, err
}

// copy writes all rows. Its error names the first key that is missing.
func (e *export) copy(ctx context.Context, data records, r keyrange.Range, out io.Writer, p *progress) (err error) {
	if e.file.Expiring, err = data.mayExpire(ctx, r, e.timeout); err != nil {
		return errors.Annotatef(err, "stopped after 0 rows, before key '%s'", form.Auto.Show(r.Start))
	}
	w, err := rowfile.NewWriter(out, e.file)
	if err != nil {
		return err
	}
	var writing errgroup.Group // it has at most one goroutine, which owns w and p
	for from := (pages{records: data, Range: r}); !from.done; {
		at := from.Start
		rows, err := e.page(ctx, &from)
		if failed := writing.Wait(); failed != nil {
			return failed
		}
		if err != nil {
			return errors.Annotatef(err, "stopped after %s, before key '%s'", form.Count(p.rows, "row"),
				form.Auto.Show(at))
		}
		writing.Go(func() error { return writePage(w, rows, p) })
	}
	return writing.Wait()
}

func writePage(w rowfile.Writer, rows []rowfile.Row, p *progress) error {
	size := int64(0)
	for i, row := range rows {
		if err := w.Write(row); err != nil {
			return errors.Annotatef(err, "stopped after %s, at key '%s'", form.Count(p.rows+int64(i), "row"),
				form.Auto.Show(row.Key))
		}
		size += int64(len(row.Key) + len(row.Value))
	}
	if err := w.Flush(); err != nil {
		return errors.Annotatef(err, "stopped after %s", form.Count(p.rows, "row"))
	}
	p.add(len(rows), size, p.bytes+size)
	return nil
}

// page reads the next page, with its own timeout. If a page fails, page tries once more with fewer rows,
// because the page may exceed the largest answer of a store.
func (e *export) page(ctx context.Context, from *pages) (rows []rowfile.Row, err error) {
	var keys, values [][]byte
	for range 2 {
		limited, cancel := context.WithTimeout(ctx, e.timeout)
		keys, values, err = from.next(limited, longestPage)
		cancel()
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	rows = make([]rowfile.Row, len(keys))
	for i, key := range keys {
		rows[i] = rowfile.Row{Key: key, Value: values[i]}
	}
	if err != nil || !e.file.Expiring {
		return rows, err
	}
	rows, leased, err := from.withDeadlines(ctx, rows)
	e.leased += int64(leased)
	return rows, err
}

// fileFormat determines a file's format from the flag or the name.
func fileFormat(name string, flag rowfile.Format) (rowfile.Format, error) {
	if flag != "" {
		return flag, nil
	}
	f, ok := rowfile.FormatOf(name)
	switch {
	case ok:
		return f, nil
	case name == "-":
		return "", errors.New("for standard input or output say --format csv or --format ndjson")
	}
	return "", errors.Errorf("%s ends in none of .csv, .tsv, .ndjson and .jsonl; say --format csv or --format ndjson", name)
}

// replaceFile writes a file under a temporary name beside it, and renames it when it is complete and on disk.
func replaceFile(name string, write func(w io.Writer) error) error {
	perm := os.FileMode(0o600)
	if old, err := os.Stat(name); err == nil {
		if !old.Mode().IsRegular() {
			return errors.Errorf("%s is no regular file, and cannot be replaced by one; - writes to standard output", name)
		}
		perm = old.Mode().Perm()
	}
	begun := false
	err := files.Replace(name, perm, func(w io.Writer) error {
		begun = true
		return write(w)
	})
	if !begun {
		return errors.Annotate(err, "cannot write there")
	}
	return errors.Annotatef(err, "%s is as it was", name)
}
