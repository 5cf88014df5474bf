package ctl

import (
	"context"
	stderrors "errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/proto/registration"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// Shoal's clients write only transactions, but released scripts expect these commands to use raw keys where
// nothing else is known. So raw keys stay the default. A command prints a note when its write has made a
// cluster hold raw keys, and a keyspace can be created with transactions as its default.

// defaultKeys is an entry in a keyspace's configuration. If its value is txnKeys, the commands use the
// keyspace's transactions by default.
const defaultKeys, txnKeys = "shoal_default_keys", "txn"

// selectsTxn reports whether a command uses the transactions of a keyspace with a configuration. txn is the
// command's own choice, and flag is its --txn, or nil.
func selectsTxn(txn bool, flag *pflag.Flag, config map[string]string) bool {
	return txn || flag != nil && !flag.Changed && config[defaultKeys] == txnKeys
}

// keyspaceSelectsTxn is selectsTxn for the command's keyspace, if it has one. It needs no more rights than
// the keyspace's clients have.
func (o *options) keyspaceSelectsTxn(ctx context.Context, txn bool, flag *pflag.Flag) (bool, error) {
	if o.keyspace == "" || txn || flag.Changed {
		return txn, nil
	}
	cluster, err := o.reach()
	if err != nil {
		return false, err
	}
	if err := cluster.Check(ctx); err != nil {
		return false, o.explain(ctx, err)
	}
	scheduler, err := cluster.Scheduler(ctx)
	if err != nil {
		return false, o.explain(ctx, err)
	}
	k, err := scheduler.Keyspace(ctx, o.keyspace)
	if stderrors.As(err, new(*pdgrpc.Error)) { // the command's own request gets the same refusal, with advice
		return false, nil
	}
	return selectsTxn(txn, flag, k.GetConfig()), o.explain(ctx, err)
}

// chooseKeys sets k.txn if the command's keyspace has transactions as its default.
func (k *kv) chooseKeys(ctx context.Context) (err error) {
	k.txn, err = k.keyspaceSelectsTxn(ctx, k.txn, k.txnFlag)
	return err
}

func txnFlagFor(txn bool) string {
	if txn {
		return "--txn"
	}
	return "--txn=false"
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

// noteChoiceOfRawKeys warns if a command's write has made an unused cluster hold raw keys. It does not warn
// if the stores have storage.enable-ttl, because such stores serve no transactions.
func (k *kv) noteChoiceOfRawKeys(cmd *cobra.Command) {
	if !k.rawInUnused {
		return
	}
	ctx, cancel := k.context(cmd)
	defer cancel()
	defer k.leave()
	cluster, err := k.reach()
	if err != nil {
		return
	}
	if space, _ := keySpaceOf(ctx, cluster.API()); space.data != registration.RawData { // or no answer came
		return
	}
	if scheduler, err := cluster.Scheduler(ctx); err == nil {
		if stores, _ := scheduler.GetAllStores(ctx); slices.ContainsFunc(stores, registration.MarkedTTL) {
			return
		}
	}
	cmd.PrintErrln("note: this first write has made the cluster hold raw keys, so it refuses transactions and Shoal's " +
		"clients. To undo that, " + registration.RawData.WayToChange() + "; then write with --txn.")
}
