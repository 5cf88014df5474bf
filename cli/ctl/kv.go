package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
)

// kv holds the flags of `shoal ctl kv`.
type kv struct {
	*options
	forms
	cf string
	// chosen is --txn. txn is set once the command is known to use transactions.
	chosen keySet
	txn    bool
	// unchosen is the choice without --txn: presentKeys, or empty for a command that writes keys.
	unchosen keySet
	// at is --at of a command that reads (kv_at.go).
	at momentFlag
}

func kvCommand(opts *options) *cobra.Command {
	k := &kv{options: opts}
	cmd := &cobra.Command{
		Use:   "kv",
		Short: "Read and write keys",
		Long: `Read and write keys.

A cluster holds raw keys or those of transactions, and the commands find out
which. With transactions, each write is one, and all that a command reads is one
snapshot. In an unused cluster, the first write makes it hold transactions, or raw
keys if the command has --txn=false or the stores have storage.enable-ttl.

In a cluster with keyspaces, --keyspace chooses one. Without it, the keys are those
of transactions that belong to no keyspace. A keyspace can hold both kinds of keys.
--txn chooses its transactions, and --txn=false its raw keys. The default is the
choice of "keyspace create", if that had such a flag. Otherwise it is the kind that
the keyspace has keys of, and if it has both, the commands need the flag. A write also
needs it in two cases: if "keyspace create" had no flag and there are raw keys, and in
an empty keyspace that has no record of that command, such as DEFAULT.

Keys and values are any bytes. In arguments and in answers they are written as

  auto     (default) as escaped, and a key that is a tuple as \("order",65)
  tuple    as auto, without the backslash: ("order",65); reads only tuples as keys
  escaped  text as it stands, in which \xNN is a byte and \\ a backslash;
           \n, \t, \r, \" and \' work too; reads tuples as auto does
  hex      two hexadecimal digits a byte
  base64   the standard alphabet with padding
  text     byte for byte; bytes that cannot be printed are shown as \xNN, which
           is not read back

--read-as chooses for arguments, --show-as for answers. A key that an answer shows
can be pasted into the next command; in a shell it goes between single quotes, which
it never contains. A -- before it lets a word begin with a dash. Values, and keys in
JSON, are never tuples: auto and tuple mean escaped there.

A tuple has "text", b"bytes", integers, floats such as 1.0, float32(1.5), true, false,
nil, uuid(…) and nested tuples. As --prefix, it selects itself and all longer tuples.

A value is never changed by default: one with a backslash needs --read-as, and
"kv get" gives a pipe or a file the value's own bytes.`,
		Example: `  shoal ctl kv put hello world
  shoal ctl kv get hello
  shoal ctl kv scan --prefix he
  shoal ctl kv put '\("order",65)' paid
  shoal ctl kv scan --prefix '("order")' --read-as tuple
  shoal ctl kv put alice 90 --keyspace shop # after "keyspace create shop"
  shoal ctl kv put 'a\x00b' 'line\n' --read-as escaped
  shoal ctl kv get --read-as hex --show-as hex 610062`,
		Args:              onlySubcommands,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              help,
	}
	k.flags(cmd)
	cmd.PersistentFlags().StringVar(&k.cf, "cf", "", "column `family` of raw keys: default, lock or write")
	k.chosen.addFlag(cmd.PersistentFlags(), txnFlagHelp)
	cmd.PersistentFlags().StringVar(&k.keyspace, "keyspace", "", keyspaceFlagHelp)
	cmd.AddCommand(k.onAnySnapshot(k.getCommand()), k.putCommand(), k.onPresentKeys(k.delCommand()),
		k.onPresentKeys(k.ttlCommand()), k.onAnySnapshot(k.scanCommand()), k.onAnySnapshot(k.exportCommand()),
		k.importCommand(), k.onAnySnapshot(k.countCommand()), k.casCommand(), k.addCommand(), k.atomicCommand(),
		k.revertCommand())
	return cmd
}

// do parses words as keys or values and runs an action with them on the cluster.
func (k *kv) do(cmd *cobra.Command, words []string,
	action func(ctx context.Context, r records, words [][]byte) error,
) error {
	parsed, err := k.parse(words)
	if err != nil {
		return err
	}
	ctx, cancel := k.context(cmd)
	defer cancel()
	return k.withKV(ctx, func(r records) error { return action(ctx, r, parsed) })
}

// choice returns the keys that the flags choose. Only raw keys have column families.
func (k *kv) choice() keySet {
	if k.chosen == "" && k.cf != "" {
		return rawKeys
	}
	return cmp.Or(k.chosen, k.unchosen)
}

// onPresentKeys marks a command that only reads or deletes keys.
func (k *kv) onPresentKeys(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		k.unchosen = presentKeys
		return run(cmd, args)
	}
	return cmd
}

// chooseKeys sets k.txn.
func (k *kv) chooseKeys(ctx context.Context) (err error) {
	k.txn, err = k.usesTxn(ctx, k.keyspace, k.choice())
	return k.explain(ctx, err)
}

// withKV runs an action on the records that the flags select, and sets k.txn.
func (k *kv) withKV(ctx context.Context, action func(r records) error) error {
	return k.connected(ctx, k.choice(), func(c *connection) error {
		switch k.txn = c.txn != nil; {
		case !k.txn:
			return action(rawRecords{c.raw.Keys().InFamily(k.cf), k.timeout})
		case k.cf != "":
			return errors.New("--cf is for raw keys, and not for transactions: " + k.ctl("mvcc KEY") +
				" shows what is in their column families")
		}
		at, err := k.pastTimestamp(ctx, c.txn, k.at)
		if err != nil {
			return err
		}
		return action(&txnRecords{kv: c.txn, timeout: k.timeout, at: at, held: time.Now().Add(barrierAfter)})
	})
}

// otherKeys returns the end of a message about keys that were not found. It names the keyspace's other keys.
func (k *kv) otherKeys() string {
	switch {
	case k.keyspace == "":
		return ""
	case k.txn:
		return "; these are the keyspace's transactions, and --txn=false selects its raw keys"
	}
	return "; these are the keyspace's raw keys, and --txn selects its transactions, which Shoal's clients write"
}

func (k *kv) getCommand() *cobra.Command {
	var raw bool
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: `Print the value of a key, and a line end. A terminal gets the value as escaped text.
A pipe or a file gets its own bytes, unless --show-as chooses a form.

` + lookupStatusHelp,
		Annotations: map[string]string{looksUp: "true"},
		Example: `  shoal ctl kv get hello
  shoal ctl kv get hello --show-as hex
  shoal ctl kv get hello --at 5m # as it was five minutes ago
  shoal ctl kv get picture.png --raw > picture.png`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			var key, value []byte
			err := k.do(cmd, args, func(ctx context.Context, r records, words [][]byte) (err error) {
				key = words[0]
				value, err = r.get(ctx, key)
				return err
			})
			if err != nil {
				return err
			}
			if value == nil {
				return k.missing(key)
			}
			if raw {
				_, err = cmd.OutOrStdout().Write(value)
				return err
			}
			if k.output == asJSON {
				p, err := k.jsonPair(key, value)
				if err != nil {
					return err
				}
				return k.print(cmd.OutOrStdout(), p, nil)
			}
			if isTerminal(cmd.OutOrStdout()) || cmd.Flags().Changed("show-as") {
				value = []byte(k.out.Plain().Show(value))
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", value)
			return err
		},
	}
	cmd.Flags().BoolVar(&raw, "raw", false,
		"write the value byte for byte, without a line end; \"kv put KEY -\" reads it so")
	return cmd
}

// missing explains how to list the existing keys.
func (k *kv) missing(key []byte) error {
	shown, flags := form.Auto.Show(key), ""
	if k.keyspace != "" {
		flags = " --keyspace " + k.keyspace
		if k.chosen != "" {
			flags += " --txn=" + k.chosen.String()
		}
	}
	if k.cf != "" {
		flags += " --cf " + k.cf
	}
	if k.at != "" {
		flags += fmt.Sprintf(" --at '%s'", k.at)
	}
	scan := fmt.Sprintf("kv scan '%s' --limit 5%s", shown, flags)
	return missingError{errors.Errorf("there is no key '%s'; %s shows the next ones%s", shown, k.ctl(scan), k.otherKeys())}
}

func (k *kv) putCommand() *cobra.Command {
	var ttl time.Duration
	var leaseID string
	cmd := &cobra.Command{
		Use:   "put KEY VALUE",
		Short: "Set the value of a key",
		Long: `Set the value of a key. If VALUE is -, standard input is the value, byte for
byte; a value that is one dash is written '\x2d', with --read-as escaped. Any value
with a backslash needs --read-as: text takes it byte for byte. So does an empty value,
because it may come from an unset variable or a program that has failed.

With --ttl the key expires after that time, and a put without --ttl makes it permanent.
Raw keys outside of keyspaces need stores with storage.enable-ttl for that.

With --lease the key of a transaction is deleted when that lease ends. A command under
"shoal ctl lock" finds the ID of its lease in SHOAL_LEASE.`,
		Example: `  shoal ctl kv put hello world
  shoal ctl kv put 'a\x00b' 'line\n' --read-as escaped
  shoal ctl kv put picture.png - < picture.png
  shoal ctl kv put session token --ttl 30m`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			seconds, err := ttlSeconds(cmd, ttl)
			if err != nil {
				return err
			}
			key, err := k.parse(args[:1])
			if err != nil {
				return err
			}
			if len(key[0]) == 0 {
				return errors.New("the key is empty; only client libraries write one")
			}
			value, err := k.valueToPut(cmd, args[1])
			if err != nil {
				return err
			}
			if err := k.refuseEmptyValue(value); err != nil {
				return err
			}
			if cmd.Flags().Changed("lease") {
				return k.done(cmd, k.putWithLease(cmd, key[0], value, leaseID))
			}
			return k.done(cmd, k.put(cmd, key[0], value, seconds))
		},
	}
	cmd.Flags().Var((*days)(&ttl), "ttl", "`time` after which the key expires, in whole seconds: 90s, 30m, 24h")
	cmd.Flags().StringVar(&leaseID, "lease", "", "`ID` of the lease with which the key ends")
	cmd.MarkFlagsMutuallyExclusive("ttl", "lease")
	return cmd
}

// valueToPut returns the value that the argument of `kv put` names.
func (k *kv) valueToPut(cmd *cobra.Command, word string) ([]byte, error) {
	if word == "-" {
		value, err := io.ReadAll(cmd.InOrStdin())
		return value, errors.Annotate(err, "standard input")
	}
	return k.parseValue(word)
}

// ttlSeconds returns the value of --ttl in seconds; 0 if the flag is not set.
func ttlSeconds(cmd *cobra.Command, ttl time.Duration) (uint64, error) {
	if !cmd.Flags().Changed("ttl") {
		return 0, nil
	}
	if ttl < time.Second || ttl%time.Second != 0 {
		return 0, errors.Errorf("--ttl is %v; it must be whole seconds, at least one", ttl)
	}
	return uint64(ttl / time.Second), nil
}

func (k *kv) ttlCommand() *cobra.Command {
	return &cobra.Command{
		Use:         "ttl KEY",
		Short:       "Print a key's remaining TTL",
		Long:        "Print a key's remaining TTL.\n\n" + lookupStatusHelp,
		Annotations: map[string]string{looksUp: "true"},
		Example: `  shoal ctl kv put session token --ttl 30m
  shoal ctl kv ttl session`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			var key []byte
			var ttl *uint64
			err := k.do(cmd, args, func(ctx context.Context, r records, words [][]byte) (err error) {
				key = words[0]
				ttl, err = r.ttl(ctx, key)
				return err
			})
			if err != nil {
				return err
			}
			if ttl == nil {
				return k.missing(key)
			}
			if k.output == asJSON {
				return k.print(cmd.OutOrStdout(), struct {
					Seconds uint64 `json:"ttl_seconds"` // 0 means that the key never expires, as in the protocol
				}{*ttl}, nil)
			}
			shown := "no time to live"
			if *ttl > 0 {
				shown = (time.Duration(*ttl) * time.Second).String()
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), shown)
			return err
		},
	}
}

// done reports that a write has succeeded.
func (k *kv) done(cmd *cobra.Command, err error) error {
	if err != nil {
		return err
	}
	if k.output == asJSON {
		return k.print(cmd.OutOrStdout(), struct {
			OK bool `json:"ok"`
		}{true}, nil)
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), "OK")
	return err
}

// pair is a key with its value in JSON, the same object as a line of an NDJSON export.
type pair struct {
	Key      string  `json:"key"`
	Value    *string `json:"value,omitempty"` // nil if only keys were requested
	Encoding string  `json:"encoding"`
}

func (k *kv) jsonPair(key, value []byte) (p pair, err error) {
	p.Encoding = string(k.out.Plain())
	if p.Key, err = k.out.Plain().Encode(key); err != nil {
		return p, errors.Annotate(err, "--show-as")
	}
	if value != nil {
		var shown string
		shown, err = k.out.Plain().Encode(value)
		p.Value = &shown
	}
	return p, errors.Annotate(err, "--show-as")
}

// printPairs prints rows; values is nil if only keys were requested.
func (k *kv) printPairs(w io.Writer, keys, values [][]byte) error {
	value := func(i int) []byte {
		if values == nil {
			return nil
		}
		return values[i]
	}
	if k.output == asJSON {
		pairs := make([]pair, len(keys))
		for i, key := range keys {
			var err error
			if pairs[i], err = k.jsonPair(key, value(i)); err != nil {
				return err
			}
		}
		return k.print(w, pairs, nil)
	}
	return k.print(w, nil, func(t table.Writer) {
		header := table.Row{"key", "value"}
		if values == nil {
			header = header[:1]
		}
		t.AppendHeader(header)
		for i, key := range keys {
			row := table.Row{k.out.Show(key)}
			if values != nil {
				row = append(row, k.out.Plain().Show(values[i]))
			}
			t.AppendRow(row)
		}
		caption := form.Count(len(keys), "key")
		if len(keys) == 0 {
			caption += k.otherKeys()
		}
		t.SetCaption("%s", caption)
	})
}
