package ctl

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// scope is --keyspace and --txn of a command that works on the whole cluster, where the keys of a keyspace
// begin with its prefix. The commands of `shoal ctl kv` open a client of the keyspace instead.
type scope struct {
	keyspace string
	txn      bool
	// txnFlag is nil in a command that has no --txn.
	txnFlag *pflag.Flag
}

const keyspaceFlagHelp = "the `keyspace` of the keys, such as DEFAULT"

// flags adds the flags of a command for both raw keys and transactions.
func (s *scope) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.keyspace, "keyspace", "", keyspaceFlagHelp)
	cmd.Flags().BoolVar(&s.txn, "txn", false, "with --keyspace: its transactions, not its raw keys")
	s.txnFlag = cmd.Flags().Lookup("txn")
}

// decidingFlags is flags for a command that can determine the kind of data in an unused cluster.
func (s *scope) decidingFlags(cmd *cobra.Command) {
	s.flags(cmd)
	cmd.Flags().Lookup("txn").Usage = txnFlagHelp + "; with --keyspace: its transactions"
}

// txnFlags adds the flag of a command for transactions.
func (s *scope) txnFlags(cmd *cobra.Command) {
	s.txn = true
	cmd.Flags().StringVar(&s.keyspace, "keyspace", "", keyspaceFlagHelp)
}

// whole returns the range of all keys of the scope, whose start is their prefix. Without a keyspace, both
// bounds are empty.
func (s *scope) whole(ctx context.Context, pd *pdapi.Client) (keyrange.Range, error) {
	if s.keyspace == "" {
		return keyrange.Range{}, nil
	}
	k, err := pd.Keyspace(ctx, s.keyspace)
	if err != nil {
		return keyrange.Range{}, err
	}
	mode := keyspace.Raw
	if s.txn = selectsTxn(s.txn, s.txnFlag, k.Config); s.txn {
		mode = keyspace.Txn
	}
	return keyrange.Range{Start: keyspace.Prefix(mode, k.ID), End: keyspace.Prefix(mode, k.ID+1)}, nil
}

// wholeIn is whole for a command that has no client of the scheduler.
func (s *scope) wholeIn(ctx context.Context, o *options) (keyrange.Range, error) {
	pd, err := o.api()
	if err != nil {
		return keyrange.Range{}, err
	}
	return s.whole(ctx, pd)
}

// keys returns users' keys with the scope's prefix.
func (s *scope) keys(ctx context.Context, pd *pdapi.Client, keys ...[]byte) (prefixed [][]byte, err error) {
	all, err := s.whole(ctx, pd)
	for _, key := range keys {
		prefixed = append(prefixed, slices.Concat(all.Start, key))
	}
	return prefixed, err
}

// span returns a range of users' keys with the scope's prefix. An empty end means the end of the scope.
func (s *scope) span(ctx context.Context, pd *pdapi.Client, r keyrange.Range) (keyrange.Range, error) {
	all, err := s.whole(ctx, pd)
	if len(r.End) > 0 {
		all.End = slices.Concat(all.Start, r.End)
	}
	return keyrange.Range{Start: slices.Concat(all.Start, r.Start), End: all.End}, err
}
