package ctl

import (
	"context"
	"math"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

const (
	keysOnTerminal = 100
	// largestScan limits the keys and values of a scan without --limit, which keeps them all in memory.
	largestScan = 64 << 20
)

// scan holds the flags of `kv scan`.
type scan struct {
	*kv
	end, prefix string // as given on the command line
	limit       int
	reverse     bool
	keysOnly    bool
}

func (k *kv) scanCommand() *cobra.Command {
	s := scan{kv: k}
	cmd := &cobra.Command{
		Use:   "scan [START]",
		Short: "List keys in order, from START up to --end",
		Long: `List keys in order, from START (included) up to --end (not included); without
them, from the first and up to the last key.

With --reverse the order is from the greatest key below START down to --end
(included), or from the last key with --prefix down to the first.

A table on a terminal ends after 100 keys, unless --limit is given. A pipe, a file and
-o json get all keys of the range, or the command fails. "kv export" is for ranges of
more than 64 MiB.`,
		Example: `  shoal ctl kv scan
  shoal ctl kv scan --prefix he -o json
  shoal ctl kv scan a --end m --limit 1000 --keys-only
  shoal ctl kv scan m --reverse --limit 10`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              func(cmd *cobra.Command, args []string) error { return s.run(cmd, args) },
	}
	f := cmd.Flags()
	f.StringVar(&s.end, "end", "", "`key` to stop before (with --reverse: to stop at)")
	f.StringVar(&s.prefix, "prefix", "", "list the keys that begin with this `key`")
	f.IntVar(&s.limit, "limit", 0, "at most this `number` of keys (default: all, or 100 in a table on a terminal)")
	f.BoolVar(&s.reverse, "reverse", false, "go down from before START")
	f.BoolVar(&s.keysOnly, "keys-only", false, "leave the values out")
	return cmd
}

func (s *scan) run(cmd *cobra.Command, args []string) error {
	limited := cmd.Flags().Changed("limit")
	if !limited {
		if s.limit = math.MaxInt; s.output == asTable && isTerminal(cmd.OutOrStdout()) {
			s.limit = keysOnTerminal
		}
	}
	r, err := s.keyRange(args)
	if err != nil {
		return err
	}
	var keys, values [][]byte
	more := false
	err = s.do(cmd, nil, func(ctx context.Context, data records, _ [][]byte) error {
		p := pages{records: data, Range: r, reverse: s.reverse, keysOnly: s.keysOnly}
		for size := 0; !p.done && len(keys) < s.limit; {
			k, v, err := p.next(ctx, s.limit-len(keys))
			if err != nil {
				return err
			}
			keys, values = append(keys, k...), append(values, v...)
			if size += bytesOf(k, v); size > largestScan && !limited {
				return errors.Errorf("the range has more than %s: narrow it, give --limit, or use %s",
					bytesSize(largestScan), s.ctl("kv export"))
			}
		}
		more = !p.done
		return nil
	})
	if err != nil {
		return err
	}
	if s.keysOnly {
		values = nil
	}
	if err := s.printPairs(cmd.OutOrStdout(), keys, values); err != nil {
		return err
	}
	if more && !limited {
		cmd.PrintErrf("the first %s; --limit shows more\n", form.Count(s.limit, "key"))
	}
	return nil
}

// keyRange parses the range of keys.
func (s *scan) keyRange(args []string) (r keyrange.Range, err error) {
	switch {
	case s.limit < 1:
		return r, errors.Errorf("--limit is %d; it must be at least 1", s.limit)
	case s.reverse && (len(args) == 0 || args[0] == "") && s.prefix == "":
		return r, errors.New("--reverse needs START, the key to begin below; all keys but a few lie below '\\xff\\xff'")
	case s.prefix != "" && (len(args) > 0 || s.end != ""):
		return r, errors.New("--prefix sets both ends of the range: omit START and --end")
	}
	if s.prefix != "" {
		return s.rangeOfPrefix()
	}
	if len(args) > 0 {
		words, err := s.parse(args)
		if err != nil {
			return r, err
		}
		r.Start = words[0]
	}
	r.End, err = s.parseFlag("end", s.end)
	return r, err
}

// rangeOfPrefix returns the range of --prefix, in the direction of the scan.
func (s *scan) rangeOfPrefix() (keyrange.Range, error) {
	r, err := s.parsePrefix(s.prefix)
	if err != nil || !s.reverse {
		return r, err
	}
	if len(r.End) == 0 {
		return r, errors.New("no key follows this prefix, so --reverse cannot begin below one: give START and --end")
	}
	return keyrange.Range{Start: r.End, End: r.Start}, nil
}
