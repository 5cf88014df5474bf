package ctl

import (
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

func decodeCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "decode",
		Short: "Show a key or a timestamp in all its forms",
		Long:  "Show a key or a timestamp in all its forms. These commands need no cluster.",
		Example: `  shoal ctl decode key '\("order",65)'
  shoal ctl decode stored 616C696365000000FC
  shoal ctl decode timestamp 463729183745146881`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions, RunE: help,
	}
	cmd.AddCommand(decodeKeyCommand(opts), decodeStoredCommand(opts), decodeTimestampCommand(opts))
	return cmd
}

func decodeKeyCommand(opts *options) *cobra.Command {
	f := forms{in: form.Auto}
	f.owner = &cobra.Command{
		Use:   "key KEY",
		Short: "Show a program's key in all its forms",
		Long: `Show a program's key in all its forms. The line "stored" has the form that the
key of a transaction outside of keyspaces has in logs and in boundaries of regions.`,
		Example: `  shoal ctl decode key '\("order",65)'
  shoal ctl decode key Am9yZGVyABVB --read-as base64`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := f.parse(args)
			if err != nil {
				return err
			}
			d := keyInAllForms(key[0], keys.EncodeBytes(nil, key[0]))
			return opts.print(cmd.OutOrStdout(), d, d.rows)
		},
	}
	f.owner.Flags().Var(&f.in, "read-as", "how KEY is written: "+formNames)
	return f.owner
}

func decodeStoredCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "stored HEX",
		Short: "Show the program's key in a key of a log or in a boundary of a region",
		Long: `Show the program's key in a key of a log or in a boundary of a region.

Stores keep the key of a transaction in groups of nine bytes, which the timestamp of
a version may follow. The key of a keyspace begins with r or x and the keyspace's ID.
The command removes those of these layers that it finds. It does not ask the cluster,
so it also removes them from a raw key that only looks like that.`,
		Example: `  shoal ctl decode stored 616C696365000000FC`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			stored, err := form.Hex.Parse(args[0])
			if err != nil {
				return err
			}
			d := decodeStored(stored)
			return opts.print(cmd.OutOrStdout(), d, d.rows)
		},
	}
}

// decodedKey is what `decode` prints about a key.
type decodedKey struct {
	// Shown is the key as tables show it.
	Shown   string `json:"shown"`
	Escaped string `json:"escaped"`
	Hex     string `json:"hex"`
	Base64  string `json:"base64"`
	Stored  string `json:"stored"`
	// KeyspaceID and Raw are from the prefix of a keyspace, and Timestamp is that of a version.
	KeyspaceID *uint32 `json:"keyspace_id,omitempty"`
	Raw        bool    `json:"raw,omitempty"`
	Timestamp  uint64  `json:"timestamp,omitempty"`
}

func keyInAllForms(key, stored []byte) decodedKey {
	return decodedKey{
		Shown: form.Auto.Show(key), Escaped: form.Escaped.Show(key), Hex: form.Hex.Show(key),
		Base64: form.Base64.Show(key), Stored: form.Hex.Show(stored),
	}
}

func decodeStored(stored []byte) decodedKey {
	key, version := stored, uint64(0)
	if decoded, err := keys.DecodeKey(stored); err == nil {
		key = decoded
	} else if encoded, ts, err := keys.SplitVersion(stored); err == nil {
		if decoded, err := keys.DecodeKey(encoded); err == nil {
			key, version = decoded, ts
		}
	}
	// Without keyspaces, a key may begin with r or x too. Text has no zero after that letter, and the IDs of a
	// cluster's first 65,535 keyspaces have one.
	d := keyInAllForms(key, stored)
	if id, prefixed := keyspace.IDOf(key); prefixed && key[1] == 0 {
		d = keyInAllForms(keyspace.TrimPrefix(key), stored)
		d.KeyspaceID, d.Raw = &id, keyspace.Mode(key[0]) == keyspace.Raw
	}
	d.Timestamp = version
	return d
}

func (d decodedKey) rows(t table.Writer) {
	t.AppendRows([]table.Row{
		{"key", d.Shown}, {"escaped", d.Escaped}, {"hex", d.Hex}, {"base64", d.Base64}, {"stored", d.Stored},
	})
	if d.KeyspaceID != nil {
		facts(t, "keyspace ID", *d.KeyspaceID, "kind", map[bool]string{true: "raw key", false: "transaction"}[d.Raw])
	}
	if d.Timestamp > 0 {
		facts(t, "timestamp", d.Timestamp, "time", form.ExactTime(timestamp.Time(d.Timestamp)))
	}
}

func decodeTimestampCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "timestamp TIME",
		Short: "Show a timestamp as a time, or a time as a timestamp",
		Long: "Show a timestamp as a time, or a time as a timestamp. A time becomes the last timestamp\n" +
			"of its millisecond, as in --at. TIME is\n" + form.Moments + ".",
		Example: `  shoal ctl decode timestamp 463729183745146881
  shoal ctl decode timestamp "2026-01-31 14:59:00"`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := form.ParseMoment(args[0], time.Now())
			if err != nil {
				return err
			}
			d := struct {
				Timestamp uint64    `json:"timestamp"`
				Time      time.Time `json:"time"`
				Physical  int64     `json:"physical"`
				Logical   int64     `json:"logical"`
			}{m.Timestamp, timestamp.Time(m.Timestamp).UTC(), timestamp.Physical(m.Timestamp), timestamp.Logical(m.Timestamp)}
			return opts.print(cmd.OutOrStdout(), d, func(t table.Writer) {
				facts(t, "timestamp", d.Timestamp, "local time", form.ExactTime(d.Time), "UTC", d.Time.Format(time.RFC3339Nano),
					"Unix milliseconds", d.Physical, "counter", d.Logical)
			})
		},
	}
}
