package ctl

import (
	"context"
	stderrors "errors"
	"slices"
	"strconv"

	"github.com/pingcap/errors"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/client"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

// A command uses either raw keys or transactions. Without --txn, it uses the set that the cluster or keyspace
// holds, and transactions if that holds nothing. A fixed default would be wrong for half of all keyspaces: a
// deletion or an export of the empty set would succeed, and miss every key.
//
// But keys expire and are deleted, so the present keys alone must not decide where a command writes: the
// nightly import into an emptied cache would become transactions, which its programs do not read. In one
// keyspace, such a command therefore uses the same set each time, or fails (see doubtAbout).

// keySet is the value of --txn. It is empty if the command line has made no choice.
type keySet string

const (
	txnKeys keySet = "txn"
	rawKeys keySet = "raw"
	// presentKeys replaces the empty choice of a command that only reads or deletes keys. A keyspace
	// with this record is treated like a keyspace without a record.
	presentKeys keySet = "present"
	// newKeys is the record of a keyspace that was created without --txn.
	newKeys keySet = "new"
)

// defaultKeys is the entry in a keyspace's configuration that has the keySet of commands without --txn.
const defaultKeys = "shoal_default_keys"

const txnFlagHelp = "use transactions, or with --txn=false raw keys (default: those that exist, else transactions)"

// named reports whether a user has chosen one of the two sets.
func (s *keySet) named() bool { return *s == txnKeys || *s == rawKeys }

// or returns s, or if that is empty, the set that a keyspace's record names.
func (s *keySet) or(k api.Keyspace) keySet {
	if recorded := keySet(k.Config[defaultKeys]); *s == "" && recorded.named() {
		return recorded
	}
	return *s
}

// addFlag adds --txn.
func (s *keySet) addFlag(flags *pflag.FlagSet, usage string) {
	flags.VarPF(s, "txn", "", usage).NoOptDefVal = "true"
}

// String, Set and Type implement pflag.Value.
func (s *keySet) String() string {
	if *s == "" {
		return ""
	}
	return strconv.FormatBool(*s == txnKeys)
}

// Set accepts the values of a boolean flag.
func (s *keySet) Set(word string) error {
	txn, err := strconv.ParseBool(word)
	if err != nil {
		return errors.New("it must be true or false")
	}
	if *s = rawKeys; txn {
		*s = txnKeys
	}
	return nil
}

// Type is the name of the flag's value in help texts.
func (s *keySet) Type() string { return "bool" }

// usesTxn reports whether a command uses transactions. keyspace may be empty.
func (o *options) usesTxn(ctx context.Context, keyspace string, chosen keySet) (bool, error) {
	if keyspace != "" {
		return o.keyspaceUsesTxn(ctx, keyspace, chosen)
	}
	data, err := o.heldData(ctx)
	if err == nil {
		data, err = o.dataFor(ctx, data, chosen)
	}
	return data.HasTransactions(), err
}

// heldData returns the cluster's kind of data, which is empty in an unused cluster.
func (o *options) heldData(ctx context.Context) (registration.Data, error) {
	if o.kind != "" {
		return o.kind, nil
	}
	pd, err := o.api()
	if err != nil {
		return "", err
	}
	space, err := keySpaceOf(ctx, pd)
	return space.data, err
}

var errHoldsRawKeys = errors.NewNoStackError("the cluster holds raw keys, and takes no transactions, leases or locks: " +
	"leave --txn out, or " + registration.RawData.WayToChange())

// dataFor returns the kind of data that a cluster holds after a write outside of keyspaces.
func (o *options) dataFor(ctx context.Context, held registration.Data, chosen keySet) (registration.Data, error) {
	switch {
	case held == registration.RawData && chosen == txnKeys:
		return "", errHoldsRawKeys
	case held.HasTransactions() && chosen == rawKeys:
		return "", errors.New("the cluster holds transactions, and has raw keys only in keyspaces: " +
			"leave --txn=false and --cf out, or name a keyspace with --keyspace")
	case held != "":
		return held, nil
	case chosen == rawKeys:
		return registration.RawData, nil
	case chosen == txnKeys:
		return registration.TxnData, nil
	}
	ttl, err := o.storesKeepTTL(ctx)
	if ttl { // such stores serve no transactions
		return registration.RawData, err
	}
	return registration.TxnData, err
}

// storesKeepTTL reports whether the stores have storage.enable-ttl.
func (o *options) storesKeepTTL(ctx context.Context) (bool, error) {
	scheduler, err := o.scheduler(ctx)
	if err != nil {
		return false, err
	}
	stores, err := scheduler.GetAllStores(ctx)
	if stderrors.As(err, new(*pdgrpc.Error)) { // there is no store yet
		return false, nil
	}
	return slices.ContainsFunc(stores, registration.MarkedTTL), err
}

// scheduler returns the gRPC client of the scheduler, or fails at once if none answers.
func (o *options) scheduler(ctx context.Context) (*pdgrpc.Client, error) {
	cluster, err := o.reach()
	if err != nil {
		return nil, err
	}
	if err := cluster.Check(ctx); err != nil {
		return nil, err
	}
	return cluster.Scheduler(ctx)
}

// recordedKeys returns the default keys that a keyspace has recorded, or why the keyspace cannot be used.
func (o *options) recordedKeys(ctx context.Context, name string) (keySet, error) {
	scheduler, err := o.scheduler(ctx)
	if err != nil {
		return "", err
	}
	k, err := scheduler.Keyspace(ctx, name)
	if refusal := new(pdgrpc.Error); stderrors.As(err, &refusal) {
		return "", errors.Errorf("cannot use --keyspace %q: %s", name, refusal.Message)
	}
	return keySet(k.GetConfig()[defaultKeys]), err
}

// keyspaceUsesTxn is usesTxn for a keyspace. It needs no more rights than the keyspace's clients have.
func (o *options) keyspaceUsesTxn(ctx context.Context, name string, chosen keySet) (bool, error) {
	if chosen.named() {
		return chosen == txnKeys, nil
	}
	recorded, err := o.recordedKeys(ctx, name)
	if err != nil {
		return false, err
	}
	if recorded.named() {
		return recorded == txnKeys, nil
	}
	raw, err := hasKeys(ctx, o.reached, name, rawKeys)
	if errcode.Of(err) == errcode.Denied { // the client's grants are for prefixes, which only raw keys have
		return false, nil
	}
	txn := false // a read of transactions can wait for a lock, so it happens only if its result matters
	if err == nil && doubtAbout(raw, false, recorded, chosen) != doubtAbout(raw, true, recorded, chosen) {
		txn, err = hasKeys(ctx, o.reached, name, txnKeys)
	}
	if err != nil {
		return false, errors.Annotatef(err,
			"cannot find out which keys keyspace %q has (--txn and --txn=false need not ask)", name)
	}
	if doubt := doubtAbout(raw, txn, recorded, chosen); doubt != "" {
		return false, errors.Errorf("keyspace %q %s, and nothing was done: choose with --txn or --txn=false", name, doubt)
	}
	return !raw, nil
}

// doubtAbout returns the reason why a keyspace with these keys and this record leaves a command's choice
// open, or "". An empty new keyspace gets transactions, so its raw keys must never be a writer's default.
func doubtAbout(raw, txn bool, recorded, chosen keySet) string {
	switch {
	case raw && txn:
		return "has both transactions and raw keys"
	case chosen == presentKeys:
		return ""
	case raw && recorded == newKeys:
		return "has raw keys, but was created without --txn=false"
	case !raw && !txn && recorded != newKeys:
		return "is empty, and has no record of which keys its programs use"
	}
	return ""
}

// requireOnly returns an error unless all keys of a keyspace are transactions, or all are raw keys. A record
// selects one set whatever the other contains, so the deletion of all keys could succeed, and leave some.
func (o *options) requireOnly(ctx context.Context, name string, txn bool) error {
	other, words := txnKeys, "transactions"
	if txn {
		other, words = rawKeys, "raw keys"
	}
	cluster, err := o.reach()
	if err != nil {
		return err
	}
	has, err := hasKeys(ctx, cluster, name, other)
	if err != nil {
		return errors.Annotatef(err,
			"cannot find out whether keyspace %q also has %s (--txn and --txn=false need not ask)", name, words)
	}
	if has {
		return errors.Errorf("keyspace %q also has %s, and nothing was done: choose with --txn or --txn=false", name, words)
	}
	return nil
}

// forgetNew removes the record of a new keyspace that is about to lose all its raw keys. Otherwise the import
// that fills it again would write transactions. To record it as raw would be a guess, and would hide the
// transactions of a keyspace that changes its kind.
func (o *options) forgetNew(ctx context.Context, name string) error {
	scheduler, err := o.scheduler(ctx)
	if err != nil {
		return err
	}
	if k, err := scheduler.Keyspace(ctx, name); err != nil || keySet(k.Config[defaultKeys]) != newKeys {
		return err
	}
	pd, err := o.api()
	if err == nil {
		_, err = pd.ConfigureKeyspace(ctx, name, defaultKeys, string(presentKeys))
	}
	return err
}

// hasKeys reports whether one of a keyspace's two sets has a key. The locks of "ctl lock" do not count,
// because they are transactions in every keyspace.
func hasKeys(ctx context.Context, cluster *client.Cluster, keyspace string, set keySet) (has bool, err error) {
	c, err := kvclient.Open(ctx, cluster, kvclient.Options{Keyspace: keyspace, Raw: set == rawKeys})
	if err != nil {
		return false, err
	}
	defer c.Close(ctx)
	err = kvclient.AtRate(ctx, func(ctx context.Context) error {
		s, err := c.Snapshot(ctx, kvclient.Level{})
		for q := (kvclient.Scan{KeysOnly: c.Raw()}); err == nil; {
			var rows []kvclient.Row
			rows, _, err = c.Page(ctx, s, q, 1)
			if has = len(rows) > 0; !has || !lockHolder.Match(rows[0].Value) {
				break
			}
			q.Start = slices.Concat(rows[0].Key, []byte{0})
		}
		return err
	})
	return has, err
}
