package ctl

import (
	"context"
	stderrors "errors"
	"io"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A dry run of an import reads the rows with the code of the real run, and applies the rules by which the
// stores would refuse them. Some rules depend on the cluster's kind of data. A file can also be checked where
// there is no cluster, so the dry run then only warns.

// dryRunTimeout is how long a dry run waits for a scheduler.
const dryRunTimeout = 2 * time.Second

// rehearse checks all rows, and writes none.
func (i *imports) rehearse(ctx context.Context, cmd *cobra.Command, b *batcher) error {
	space, err := i.targetSpace(ctx, cmd)
	if err != nil {
		return err
	}
	b.limits.txn = i.txn
	b.limits.besideKeyspaces = i.keyspace == "" && space.data == registration.KeyspaceData
	if err := i.checkFamily(b.limits.txn); err != nil {
		return err
	}
	if i.ingest {
		return checkSorted(ctx, b)
	}
	b.put = func(ctx context.Context, _ []rowfile.Row) error { return ctx.Err() }
	return b.run(ctx)
}

// targetSpace returns the cluster's kind of data, or an error if the cluster would refuse the flags --txn and
// --keyspace. It sets i.txn. Without an answer, it treats the cluster as unused.
func (i *imports) targetSpace(ctx context.Context, cmd *cobra.Command) (space keySpace, err error) {
	ctx, cancel := context.WithTimeout(ctx, min(i.timeout, dryRunTimeout))
	defer cancel()
	pd, err := i.api()
	if err == nil {
		space, err = keySpaceOf(ctx, pd)
	}
	switch {
	case err != nil:
		cmd.PrintErrf("only the file is checked, and not whether it suits the cluster: %v\n", err)
		i.txn = i.choice() != rawKeys
		return keySpace{}, nil
	case space.data == "" && (i.keyspace == "" || i.keyspace == keyspace.DefaultName):
		i.txn = i.choice() != rawKeys
		return space, nil
	case i.keyspace == "":
		return space, i.chooseKeys(ctx)
	case space.data != "" && space.data != registration.KeyspaceData:
		return space, errors.Errorf("the cluster holds %s data, and has no keyspaces: leave --keyspace out", space.data)
	}
	k, err := pd.Keyspace(ctx, i.keyspace)
	if err == nil && k.State != api.KeyspaceEnabled {
		err = errors.Errorf("keyspace %q is not enabled", i.keyspace)
	}
	if err == nil {
		chosen := i.choice()
		i.txn, err = i.keyspaceUsesTxn(ctx, i.keyspace, chosen.or(k))
	}
	return space, err
}

// checkFamily returns an error if the stores would refuse --cf.
func (i *imports) checkFamily(txn bool) error {
	cf, known := engine.ParseCF(i.cf)
	switch {
	case !known:
		return errors.Errorf("--cf is %q; it must be default, lock or write", i.cf)
	case txn && i.cf != "":
		return errors.New("--cf is for raw keys, and not for transactions")
	case i.keyspace != "" && cf != engine.Default:
		return errors.New("the raw keys of a keyspace have only the column family default: leave --cf out")
	}
	return nil
}

// checkSorted reads the rows as --ingest does.
func checkSorted(ctx context.Context, b *batcher) error {
	rows := sortedRows{nextBatch: b.readAhead()}
	for {
		row, err := rows.next(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case stderrors.Is(err, io.EOF):
			return b.checkSkip(rows.batch.rowsSoFar())
		case err != nil:
			return err
		}
		b.done(1, int64(len(row.Key)+len(row.Value)))
	}
}
