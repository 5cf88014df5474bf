package ctl

import (
	"context"
	"slices"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Stores let raw keys expire. For the keys of transactions, package kvclient records each expiry in a
// separate row.

// chooseKindForTTL sets k.txn if a command about a TTL concerns transactions. In an unused cluster it chooses
// transactions, unless the stores were made for raw keys with a TTL.
func (k *kv) chooseKindForTTL(cmd *cobra.Command) error {
	ctx, cancel := k.context(cmd)
	defer cancel()
	if k.txn || k.keyspace != "" {
		return k.chooseKeys(ctx)
	}
	cluster, err := k.reach()
	if err != nil {
		return err
	}
	space, err := keySpaceOf(ctx, cluster.API())
	if k.txn = space.data.HasTransactions(); err != nil || space.data != "" {
		return k.explain(ctx, err)
	}
	scheduler, err := cluster.Scheduler(ctx)
	if err != nil {
		return k.explain(ctx, err)
	}
	stores, err := scheduler.GetAllStores(ctx)
	k.txn = !slices.ContainsFunc(stores, registration.MarkedTTL)
	return k.explain(ctx, err)
}

// put sets a key, which expires after ttl seconds unless that is 0.
func (k *kv) put(cmd *cobra.Command, key, value []byte, ttl uint64) error {
	if ttl > 0 {
		if err := k.chooseKindForTTL(cmd); err != nil {
			return err
		}
	}
	if ttl > 0 && k.txn {
		_, err := k.apply(cmd, &kvclient.Request{TTL: ttl, Ops: []kvclient.Op{{Kind: kvclient.Put, Key: key, Value: value}}})
		return err
	}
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
	k.txn = true
	_, err = k.apply(cmd, &kvclient.Request{Ops: []kvclient.Op{{Kind: kvclient.Put, Key: key, Value: value, Lease: id}}})
	return err
}

// remainingTTL is records.ttl for both raw keys and transactions.
func (k *kv) remainingTTL(cmd *cobra.Command, key []byte) (ttl *uint64, err error) {
	if err := k.chooseKindForTTL(cmd); err != nil {
		return nil, err
	}
	if !k.txn {
		err = k.do(cmd, nil, func(ctx context.Context, r records, _ [][]byte) (err error) {
			ttl, err = r.ttl(ctx, key)
			return err
		})
		return ttl, err
	}
	err = k.withClient(cmd, func(ctx context.Context, c *kvclient.Client) error {
		s, err := c.Snapshot(ctx, kvclient.Level{})
		if err != nil {
			return err
		}
		row, err := c.Get(ctx, s, key, true)
		if row.Value != nil {
			ttl = &row.TTL
		}
		return err
	})
	return ttl, err
}

// warnOfLeases warns that an export makes keys permanent, if its keyspace has leases or TTLs of transactions.
func (e *export) warnOfLeases(ctx context.Context, cmd *cobra.Command, data records) {
	if _, txn := data.(*txnRecords); !txn {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	all := lease.Everything()
	rows, _, _ := data.page(ctx, &pages{Range: all, keysOnly: true}, 1) // it is only a hint
	if len(rows) > 0 {
		warnOf(cmd, "the file has no leases and no TTLs, so keys that expire here are permanent after an import")
	}
}
