package ctl

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/ctl/shell"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/files"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// The commands of this file run on the code of the HTTP gateway, and have its guarantees and limits.

// withClient runs an action with a client for the keys that the flags select.
func (k *kv) withClient(cmd *cobra.Command, action func(context.Context, *kvclient.Client) error) error {
	if k.cf != "" {
		return errors.New("--cf does not work with this command")
	}
	ctx, cancel := k.context(cmd)
	defer cancel()
	if err := k.chooseKeys(ctx); err != nil {
		return err
	}
	cluster, err := k.reach()
	if err != nil {
		return err
	}
	c, err := kvclient.Open(ctx, cluster, kvclient.Options{Keyspace: k.keyspace, Raw: !k.txn})
	if err != nil {
		return k.explain(ctx, err)
	}
	defer c.Close(ctx)
	return action(ctx, c)
}

// needTxn chooses transactions for a feature that raw keys lack.
func (k *kv) needTxn(feature string) error {
	if k.chosen == rawKeys {
		return errors.Errorf("%s is for transactions, and --txn=false selects raw keys", feature)
	}
	k.chosen = txnKeys
	return nil
}

func (k *kv) apply(cmd *cobra.Command, r *kvclient.Request) (res kvclient.Result, err error) {
	err = k.withClient(cmd, func(ctx context.Context, c *kvclient.Client) error {
		res, err = c.Apply(ctx, r)
		return err
	})
	if errcode.Of(err) == errcode.CheckFailed {
		err = missingError{err}
	}
	return res, err
}

const checkStatusHelp = "The exit status is 1 if a condition does not hold, and 2 after any other failure."

func (k *kv) countCommand() *cobra.Command {
	var prefix, end string
	cmd := &cobra.Command{
		Use:   "count [START]",
		Short: "Count the keys from START up to --end, or with --prefix",
		Long: `Count the keys from START (included) up to --end (not included) that begin with
--prefix. The count is exact, because the command reads all these keys: raise
--timeout for many millions.`,
		Example: `  shoal ctl kv count
  shoal ctl kv count --prefix user/ --timeout 5m`,
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			within, err := k.parsePrefix(prefix)
			if err != nil {
				return err
			}
			bounds, err := k.parse([]string{strings.Join(args, ""), end})
			if err != nil {
				return err
			}
			q := kvclient.Scan{Receipts: kvclient.IsReceipt(within.Start) || kvclient.IsReceipt(bounds[0])} // as in `kv scan`
			q.Range = within.Intersect(keyrange.Range{Start: bounds[0], End: bounds[1]})
			return k.withClient(cmd, func(ctx context.Context, c *kvclient.Client) error {
				at, err := k.pastTimestamp(ctx, c, k.at)
				if err != nil {
					return err
				}
				s, err := c.Snapshot(ctx, kvclient.Level{At: at})
				if err != nil {
					return err
				}
				n, err := c.Count(ctx, s, q)
				if err != nil {
					return err
				}
				if k.output == asJSON {
					return k.print(cmd.OutOrStdout(), map[string]int{"count": n}, nil)
				}
				_, err = fmt.Fprintln(cmd.OutOrStdout(), n)
				return err
			})
		},
	}
	cmd.Flags().StringVar(&end, "end", "", "`key` to stop before")
	cmd.Flags().StringVar(&prefix, "prefix", "", "count the keys that begin with this `key`")
	return cmd
}

const rawSwapHelp = `With raw keys, this is atomic only against writers in atomic mode (client-go's
SetAtomicForCAS, these commands, and the HTTP gateway).`

func (k *kv) casCommand() *cobra.Command {
	var absent bool
	cmd := &cobra.Command{
		Use:   "cas KEY [OLD] NEW",
		Short: "Set the value of a key if it has the value OLD (compare-and-set)",
		Long: "Set the value of a key if it has the value OLD, or with --absent if it does not exist.\n" +
			"Like a put, it makes the key permanent.\n\n" + rawSwapHelp +
			"\n\n" + checkStatusHelp,
		Annotations: map[string]string{looksUp: "true"},
		Example: `  shoal ctl kv cas leader --absent ann
  shoal ctl kv cas leader ann bob`,
		Args: cobra.RangeArgs(2, 3), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if absent != (len(args) == 2) {
				return errors.New("name either the value OLD, or --absent")
			}
			words, err := k.parse(args[:1])
			if err != nil {
				return err
			}
			for _, word := range args[1:] {
				value, err := k.parseValue(word)
				if err != nil {
					return err
				}
				words = append(words, value)
			}
			check := kvclient.Check{Key: words[0], Condition: kvclient.Absent}
			if !absent {
				check.Condition, check.Value = kvclient.HasValue, words[1]
			}
			put := kvclient.Op{Kind: kvclient.Put, Key: words[0], Value: words[len(words)-1]}
			if err := k.refuseEmptyValue(put.Value); err != nil {
				return err
			}
			_, err = k.apply(cmd, &kvclient.Request{Checks: []kvclient.Check{check}, Ops: []kvclient.Op{put}})
			return k.done(cmd, err)
		},
	}
	cmd.Flags().BoolVar(&absent, "absent", false, "set the value only if the key does not exist")
	return cmd
}

func (k *kv) addCommand() *cobra.Command {
	var ttl time.Duration
	cmd := &cobra.Command{
		Use:   "add KEY [NUMBER]",
		Short: "Add to a counter, and print the sum",
		Long: `Add NUMBER, or 1, to the value of a key, and print the sum. The value is a decimal
integer of 64 bits; a key that does not exist counts as 0.

The counter keeps a running TTL or its lease. With --ttl, a counter without a TTL gets this
one, so it counts within a window of time. --ttl is not for raw keys.

` + rawSwapHelp,
		Example: `  shoal ctl kv add visits
  shoal ctl kv add stock -- -5
  shoal ctl kv add logins/ann --ttl 1m`,
		Args: cobra.RangeArgs(1, 2), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			r := new(kvclient.Request)
			if err := k.parseStep(r, append([]string{"add"}, append(args, "1")[:2]...)); err != nil {
				return err
			}
			seconds, err := ttlSeconds(cmd, ttl)
			if err != nil {
				return err
			}
			r.Ops[0].TTL = seconds
			res, err := k.apply(cmd, r)
			if err != nil {
				return err
			}
			if k.output != asJSON {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", res.Rows[0].Value)
				return err
			}
			p, err := k.jsonPair(res.Rows[0].Key, res.Rows[0].Value)
			if err != nil {
				return err
			}
			return k.print(cmd.OutOrStdout(), p, nil)
		},
	}
	cmd.Flags().Var((*days)(&ttl), "ttl", "`time` after which a new counter expires, in whole seconds: 90s, 30m, 24h")
	return cmd
}

func (k *kv) atomicCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "atomic",
		Short: "Run the lines of standard input as one transaction",
		Long: `Run the lines of standard input as one transaction: if all conditions hold, all
operations take effect together. Words are quoted as in a shell.

  if KEY = VALUE   if KEY exists   if KEY absent   if KEY version VERSION
  get KEY   put KEY VALUE   del KEY   add KEY NUMBER   max KEY NUMBER   min KEY NUMBER

Conditions see the state before the transaction, and each operation sees the earlier
ones. The command prints the existing keys of get, add, max and min, with their values.
add, max and min keep a running TTL or a lease. The command is not for raw keys.

A VERSION is the fencing token of "shoal ctl lock", or an ETag of the HTTP gateway.

` + checkStatusHelp,
		Annotations: map[string]string{looksUp: "true"},
		Example: `  printf 'add alice -10\nadd bob 10\n' | shoal ctl kv atomic
  printf 'if lock absent\nput lock ann\nput owner ann\n' | shoal ctl kv atomic`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := k.readSteps(cmd)
			if err != nil {
				return err
			}
			if err := k.needTxn("`kv atomic`"); err != nil {
				return err
			}
			res, err := k.apply(cmd, r)
			if err != nil || k.output != asJSON && !r.Has(kvclient.Get) && !r.Computes() {
				return k.done(cmd, err)
			}
			keys, values := [][]byte{}, [][]byte{}
			for i, row := range res.Rows {
				if r.Ops[i].Kind != kvclient.Put && row.Value != nil {
					keys, values = append(keys, row.Key), append(values, row.Value)
				}
			}
			return k.printPairs(cmd.OutOrStdout(), keys, values)
		},
	}
}

// readSteps parses the input of `kv atomic`.
func (k *kv) readSteps(cmd *cobra.Command) (*kvclient.Request, error) {
	r, lines := new(kvclient.Request), bufio.NewScanner(files.Text(cmd.InOrStdin()))
	lines.Buffer(nil, 4*kvclient.MaxBytes) // an escaped byte has four characters
	for n := 1; lines.Scan(); n++ {
		words, err := shell.Split(lines.Text())
		if err == nil && len(words) == 3 && words[0] == "put" {
			err = k.refuseEmptyValue([]byte(words[2]))
		}
		if err == nil && len(words) > 0 {
			err = k.parseStep(r, words)
		}
		if err == nil && len(r.Checks)+len(r.Ops) > kvclient.MaxOps {
			err = kvclient.ErrTooManyOps
		}
		if err != nil {
			return nil, errors.Errorf("line %d: %v; nothing was written", n, err)
		}
	}
	if err := lines.Err(); err != nil {
		return nil, errors.Annotate(err, "standard input")
	}
	return r, r.Validate(false)
}

// parseStep adds a condition or an operation to a request.
func (k *kv) parseStep(r *kvclient.Request, words []string) (err error) {
	key := func() []byte {
		parsed, wrong := k.parse(words[1:2])
		err = cmp.Or(err, wrong)
		return lastKey(parsed)
	}
	value := func() []byte {
		parsed, wrong := k.parseValue(words[len(words)-1])
		err = cmp.Or(err, wrong)
		return parsed
	}
	switch n := len(words); {
	case words[0] == "if" && n == 4 && words[2] == "=":
		r.Checks = append(r.Checks, kvclient.Check{Key: key(), Condition: kvclient.HasValue, Value: value()})
	case words[0] == "if" && n == 3 && words[2] == "exists":
		r.Checks = append(r.Checks, kvclient.Check{Key: key(), Condition: kvclient.Exists})
	case words[0] == "if" && n == 3 && words[2] == "absent":
		r.Checks = append(r.Checks, kvclient.Check{Key: key(), Condition: kvclient.Absent})
	case words[0] == "if" && n == 4 && words[2] == "version":
		version, wrong := strconv.ParseUint(words[3], 10, 64)
		if wrong != nil {
			return errors.Errorf("%q is no version, which is a decimal number such as $SHOAL_LOCK_TOKEN", form.Shorten(words[3]))
		}
		r.Checks = append(r.Checks,
			kvclient.Check{Key: key(), Condition: kvclient.HasVersion, Version: kvclient.TxnVersion(version)})
	case words[0] == "get" && n == 2:
		r.Ops = append(r.Ops, kvclient.Op{Kind: kvclient.Get, Key: key()})
	case words[0] == "del" && n == 2:
		r.Ops = append(r.Ops, kvclient.Op{Kind: kvclient.Delete, Key: key()})
	case words[0] == "put" && n == 3:
		r.Ops = append(r.Ops, kvclient.Op{Kind: kvclient.Put, Key: key(), Value: value()})
	case kvclient.Kind(words[0]).Computes() && n == 3:
		by, wrong := strconv.ParseInt(words[2], 10, 64)
		if wrong != nil {
			return errors.Errorf("%q is no decimal integer of 64 bits", form.Shorten(words[2]))
		}
		r.Ops = append(r.Ops, kvclient.Op{Kind: kvclient.Kind(words[0]), Key: key(), By: by})
	default:
		return errors.New("it is no condition and no operation: `shoal ctl kv atomic --help` lists them")
	}
	return err
}
