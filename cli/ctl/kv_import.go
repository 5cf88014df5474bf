package ctl

import (
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/raftstore/entry"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// Import reads a file row by row, checks each row against the limits, and writes the rows in batches, one
// after the other. At any time, all rows before the current batch are written, those of the batch may be, and
// later ones are not.

// A batch ends at either limit. The client divides it into one request per region and sends these
// concurrently.
const (
	batchRows  = 1024
	batchBytes = 1 << 20
)

// imports holds the flags of `kv import`.
type imports struct {
	*kv
	file          rowfile.Options
	prefix        string // as given on the command line
	skip          int64
	dryRun, quiet bool
	ingest        bool
	limits        rowLimits
}

func (k *kv) importCommand() *cobra.Command {
	i := imports{kv: k, file: rowfile.Options{Plain: form.Text}, limits: defaultRowLimits()}
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Put the rows of a CSV or NDJSON file",
		Long: `Put the rows of a CSV or NDJSON file, such as "kv export" writes.

FILE ends in .csv, .tsv, .ndjson or .jsonl, or --format names its format; - is standard
input. A CSV begins with key,value; a line of NDJSON is {"key":"…","value":"…"}.
The file says in which form its keys and values are: in the header as
key:FORM,value:FORM, in each line of NDJSON as "encoding":"FORM". Where it does
not, --encoding does; without it, they are text byte for byte. (--read-as is for
arguments only.)

Any other table will do, too, when it has a column id or key, or when --key-column names
the column of the keys. The values are in --value-column; several of them, or all others if none is named,
become one JSON object of strings, such as {"name":"Ann","email":"ann@example.org"}.
--prefix puts the same beginning before every key. Of two rows with one key the
later one stays, and the command counts such rows.

The header shows the delimiter. Titles and comments may precede it, and it may appear
again where files were joined. A line that may be a row, but also a comment, a title
or a sum, stops the import, unless the header names the form of the keys.
If the header has a blank after each delimiter, such blanks are
no data. A line end within quotes becomes \n. Between tabs, a quote inside a cell is data,
and a cell such as "hello" stops the import unless the header has quotes too. Text is
UTF-8, or UTF-16 with a byte-order mark; --charset names any other character set.

A key that had a TTL at its export expires at the same time as it would have there. If
that time has passed, its row is left out. --ingest refuses such rows.

Rows are put in batches, in the file's order. With transactions, each batch is
one; the whole import is not. At the first row that is wrong or cannot be written
the import stops, and prints which rows are written and which may be. Putting a row
again does no harm: run the import again, or go on from there with --skip.
--dry-run checks the whole file and the flags, and writes nothing. It also works
without a cluster.

--ingest is many times as fast, for large files whose rows are sorted by their
keys, byte by byte, as "kv export" writes them. The stores make tables of the
rows, which become visible part by part. It is not for keys that others write at
the same time: with transactions, those that are already running do not see the
conflict. Every store of the keys' regions must be up. If the rows of a region
fail for two minutes, on a full disk for 15 seconds, or for --timeout, the import
stops. The last example sorts a CSV whose keys are plain text without quotes, and
so without commas. --dry-run --ingest checks the order of any file.`,
		Example: `  shoal ctl kv import all.csv
  shoal ctl kv import users.ndjson --ingest
  shoal ctl kv import users.ndjson --dry-run
  shoal ctl kv import users.csv --key-column id --prefix user/
  shoal ctl kv import users.csv --key-column id --value-column name,email
  gunzip < a-m.csv.gz | shoal ctl kv import - --format csv
  printf 'key,value\nhello,world\n' | shoal ctl kv import - --format csv
  (head -1; LC_ALL=C sort -s -t, -k1,1) < unsorted.csv | shoal ctl kv import - --format csv --ingest`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: completeRowFile,
		RunE:              func(cmd *cobra.Command, args []string) error { return i.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.Var(&i.file.Format, "format", "what FILE is: csv or ndjson; by its name if not given")
	f.Var(&i.file.Delimiter, "delimiter", "what divides the columns of a CSV: comma, semicolon, tab or pipe; by its header if not given")
	f.Var(&i.file.Charset, "charset", "character set of FILE, such as windows-1252; UTF-8 if not given")
	f.StringVar(&i.file.KeyColumn, "key-column", "", "`column` of a CSV that is the key")
	f.StringSliceVar(&i.file.ValueColumns, "value-column", nil, "`columns` of a CSV that are the value")
	f.StringVar(&i.prefix, "prefix", "", "put this `key` before the key of every row")
	f.Var(&i.file.Plain, "encoding",
		"how keys and values are written where the file does not say: escaped, hex, base64 or text")
	f.Int64Var(&i.skip, "skip", 0, "leave out this `number` of rows at the beginning")
	f.BoolVar(&i.dryRun, "dry-run", false, "check the file and write nothing")
	f.BoolVar(&i.ingest, "ingest", false, "load sorted rows as tables, which is much faster")
	f.BoolVar(&i.quiet, "quiet", false, "show no progress")
	f.Var(&i.limits.key, "max-key-size", "longest key: the stores' storage.max-key-size")
	f.Var(&i.limits.row, "max-row-size", "largest key and value together: the stores' raftstore.raft-entry-max-size")
	return cmd
}

func (i *imports) run(cmd *cobra.Command, name string) error {
	prefix, err := i.check(name)
	if err != nil {
		return err
	}
	src, size, err := openRows(cmd, name)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }() // only reads
	ctx, stop := i.interruptible(cmd)
	defer stop()
	verb, state := "imported", "written"
	if i.dryRun {
		verb, state = "checked", "good"
	}
	p := newProgress(cmd.ErrOrStderr(), verb, size, i.quiet)
	counted := &countedReader{r: src}
	b := batcher{
		rows: rowfile.NewReader(counted, i.file), prefix: prefix, limits: i.limits, skip: i.skip, timeout: i.timeout,
		state: state, dryRun: i.dryRun, seen: seenKeys{sorted: i.ingest},
	}
	b.done = func(rows int, bytes int64) { p.add(rows, bytes, counted.n.Load()) }
	if i.dryRun {
		err = i.rehearse(ctx, cmd, &b)
	} else {
		err = i.withKV(ctx, func(data records) error {
			b.limits.txn, b.put = i.txn, data.putAll
			if i.ingest {
				return i.load(ctx, &b, cmd.Flags().Changed("timeout"), p.waiting)
			}
			return b.run(ctx)
		})
	}
	if err != nil {
		p.end()
		return err
	}
	p.summary()
	for _, note := range b.notes() {
		cmd.PrintErrln(form.Printable(note))
	}
	if i.output == asJSON {
		o := p.outcome()
		o.Skipped, o.Repeated, o.Expired, o.DryRun = i.skip, b.seen.repeated, b.expired, i.dryRun
		return i.print(cmd.OutOrStdout(), o, nil)
	}
	return nil
}

// check completes the flags about the file and parses the prefix.
func (i *imports) check(name string) (prefix []byte, err error) {
	if i.file.Format, err = fileFormat(name, i.file.Format); err != nil {
		return nil, err
	}
	if i.file.Format != rowfile.CSV && (i.file.KeyColumn != "" || len(i.file.ValueColumns) > 0) {
		return nil, errors.New("--key-column and --value-column are for CSV; " +
			`a line of NDJSON has its key in "key" and its value in "value"`)
	}
	if len(i.file.ValueColumns) > 0 && i.file.KeyColumn == "" {
		return nil, errors.New("--value-column needs --key-column, the column of the keys")
	}
	if i.ingest && i.cf != "" {
		return nil, errors.New("--ingest writes to the default column family: leave --cf out")
	}
	if i.skip < 0 {
		return nil, errors.Errorf("--skip is %d; it must be at least 0", i.skip)
	}
	i.file.Limit, i.file.Expiring = i.limits.fileRow(), !i.ingest
	return i.parseFlag("prefix", i.prefix)
}

// openRows opens a file and returns its size, if it has one.
func openRows(cmd *cobra.Command, name string) (io.ReadCloser, int64, error) {
	if name == "-" {
		return io.NopCloser(cmd.InOrStdin()), 0, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, 0, errors.Trace(err)
	}
	info, err := f.Stat()
	if err == nil && info.IsDir() {
		err = errors.Errorf("%s is a directory", name)
	}
	if err != nil {
		_ = f.Close() // only reads
		return nil, 0, err
	}
	size := int64(0)
	if info.Mode().IsRegular() {
		size = info.Size()
	}
	return f, size, nil
}

// countedReader counts the bytes that were read.
type countedReader struct {
	r io.Reader
	n atomic.Int64
}

func (c *countedReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n.Add(int64(n))
	return n, err
}

// rowLimits are the sizes above which stores refuse a row.
type rowLimits struct {
	key, row size
	txn      bool
	// besideKeyspaces is set if the keys belong to no keyspace, in a cluster that has keyspaces.
	besideKeyspaces bool
}

func defaultRowLimits() rowLimits {
	c := config.Default()
	return rowLimits{key: size(c.Storage.MaxKeySize), row: size(c.Raftstore.RaftEntryMaxSize)}
}

// fileRow is the maximum length of a line whose row is within the limits: JSON needs up to six characters for
// a byte, and 64 KiB are enough for the rest of the line.
func (l rowLimits) fileRow() int { return 6*int(l.row) + 64<<10 }

func (l rowLimits) check(r rowfile.Row) error {
	if time.Until(r.Expires) > lease.MaxTTL && l.txn {
		return errors.New("it expires in more than a year, which is the longest TTL of a transaction's key")
	}
	n, row := size(len(r.Key)), size(entry.OpSize(len(r.Key), len(r.Value)))
	_, reserved := keyspace.ModeOf(r.Key)
	switch {
	case n == 0:
		return errors.New("the key is empty, perhaps by mistake; only client libraries write one")
	case l.besideKeyspaces && reserved:
		return errors.New("keys that begin with r or x belong to keyspaces: name one with --keyspace")
	case n > l.key:
		return errors.Errorf("the key has %d bytes; the limit is %d (--max-key-size)", n, l.key)
	case row > l.row:
		return errors.Errorf("key and value have %d bytes with their lengths; the limit is %d (--max-row-size)", row, l.row)
	}
	return nil
}

// size is config.Size as a flag.
type size config.Size

// String, Set and Type implement pflag.Value.
func (s *size) String() string { return config.Size(*s).String() }

// Set accepts the same texts as the configuration.
func (s *size) Set(text string) error { return (*config.Size)(s).UnmarshalText([]byte(text)) }

// Type is the name of the flag's value in help texts.
func (s *size) Type() string { return "size" }
