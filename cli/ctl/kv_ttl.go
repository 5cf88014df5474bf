package ctl

import (
	"context"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
)

// Stores let raw keys expire. For the keys of transactions, package kvclient records each expiry in a
// separate row.

// put sets a key, which expires after ttl seconds unless that is 0.
func (k *kv) put(cmd *cobra.Command, key, value []byte, ttl uint64) error {
	timeout := fullDiskTimeout
	if cmd.Flags().Changed("timeout") {
		timeout = k.timeout
	}
	return k.do(cmd, nil, func(ctx context.Context, r records, _ [][]byte) error {
		return unlessFull(ctx, timeout, func(ctx context.Context) error { return r.put(ctx, key, value, ttl) })
	})
}

// putWithLease sets a key that ends with a lease. Only transactions have leases.
func (k *kv) putWithLease(cmd *cobra.Command, key, value []byte, leaseID string) error {
	id, err := lease.ParseID(leaseID)
	if err != nil {
		return errors.Annotate(err, "--lease")
	}
	if err := k.needTxn("--lease"); err != nil {
		return err
	}
	_, err = k.apply(cmd, &kvclient.Request{Ops: []kvclient.Op{{Kind: kvclient.Put, Key: key, Value: value, Lease: id}}})
	return err
}
