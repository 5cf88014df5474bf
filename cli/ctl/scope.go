package ctl

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/keyspace"
)

// scope is --keyspace and --txn of a command that works on the whole cluster, where the keys of a keyspace
// begin with its prefix. The commands of `shoal ctl kv` open a client of the keyspace instead.
type scope struct {
	keyspace string
	chosen   keySet
}

const keyspaceFlagHelp = "the `keyspace` of the keys, such as DEFAULT"

// flags adds the flags of a command for both raw keys and transactions.
func (s *scope) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.keyspace, "keyspace", "", keyspaceFlagHelp)
	s.chosen.addFlag(cmd.Flags(), txnFlagHelp)
}

// txnFlags adds the flag of a command for transactions.
func (s *scope) txnFlags(cmd *cobra.Command) {
	s.chosen = txnKeys
	cmd.Flags().StringVar(&s.keyspace, "keyspace", "", keyspaceFlagHelp)
}

// whole returns the range of all keys of the scope, whose start is their prefix. Without a keyspace, both
// bounds are empty.
func (s *scope) whole(ctx context.Context, o *options) (keyrange.Range, error) {
	if s.keyspace == "" {
		return keyrange.Range{}, nil
	}
	pd, err := o.api()
	if err != nil {
		return keyrange.Range{}, err
	}
	k, err := pd.Keyspace(ctx, s.keyspace)
	if err != nil {
		return keyrange.Range{}, err
	}
	txn, err := o.keyspaceUsesTxn(ctx, s.keyspace, s.chosen.or(k))
	mode := keyspace.Raw
	if txn {
		mode = keyspace.Txn
	}
	return keyrange.Range{Start: keyspace.Prefix(mode, k.ID), End: keyspace.Prefix(mode, k.ID+1)}, err
}

// keys returns users' keys with the scope's prefix.
func (s *scope) keys(ctx context.Context, o *options, keys ...[]byte) (prefixed [][]byte, err error) {
	all, err := s.whole(ctx, o)
	for _, key := range keys {
		prefixed = append(prefixed, slices.Concat(all.Start, key))
	}
	return prefixed, err
}

// span returns a range of users' keys with the scope's prefix. An empty end means the end of the scope.
func (s *scope) span(ctx context.Context, o *options, r keyrange.Range) (keyrange.Range, error) {
	all, err := s.whole(ctx, o)
	if len(r.End) > 0 {
		all.End = slices.Concat(all.Start, r.End)
	}
	return keyrange.Range{Start: slices.Concat(all.Start, r.Start), End: all.End}, err
}
