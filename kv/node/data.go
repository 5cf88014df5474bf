package node

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/kv/datakind"
	"github.com/shoal-kv/shoal/proto/registration"
)

// dataKind is the shell of the machine that decides which kind of data the store serves (package datakind).
type dataKind struct {
	claiming sync.Mutex // held during a claim, so that each registration carries its own
	// mu guards the machine. It is held until an Effects.Record is durable, so that no request is served before.
	mu      sync.Mutex
	machine *datakind.Machine
	// held and rejects are copies of the machine's state, for those who must not wait for the disk.
	held    atomic.Value
	rejects atomic.Bool
}

// describe adds the store's claim and reports to its description.
func (k *dataKind) describe(self *registration.Store) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.machine.Describe(self)
}

// stepKind passes an input to the machine, and performs its effects, except Drain.
func (n *Node) stepKind(input func(*datakind.Machine) datakind.Effects) datakind.Effects {
	k := &n.kind
	k.mu.Lock()
	e := input(k.machine)
	if e.Record {
		if err := n.engines.directory().SetData(k.machine.Held()); err != nil {
			n.engines.fault.report(err)
		}
	}
	k.held.Store(k.machine.Held())
	k.rejects.Store(k.machine.Rejects())
	k.mu.Unlock()
	if e.Forget && n.server != nil {
		n.server.ForgetData()
	}
	return e
}

// useKind is stepKind for the methods of the machine that have no effects.
func (n *Node) useKind(use func(*datakind.Machine)) {
	n.stepKind(func(m *datakind.Machine) datakind.Effects {
		use(m)
		return datakind.Effects{}
	})
}

// holding returns the cluster's kind of data; empty if it is not known.
func (n *Node) holding() registration.Data {
	kind, _ := n.kind.held.Load().(registration.Data)
	return kind
}

// serves is server.Dependencies.Serves. The first write claims its kind for a cluster that has none yet.
func (n *Node) serves(ctx context.Context, kind registration.Data, write bool) (held registration.Data, err error) {
	n.kind.claiming.Lock()
	defer n.kind.claiming.Unlock()
	claim := false
	n.useKind(func(m *datakind.Machine) {
		held, claim, err = m.Serves(kind, write)
		if claim && kind == registration.RawData && n.preselectsTxn() {
			// With storage.enable-txn, a raw write must not choose raw keys. The store claims transactions instead.
			_, _, _ = m.Serves(registration.TxnData, true)
		}
	})
	if !claim {
		return held, err
	}
	if err := n.cp.PutStore(ctx, n.self()); err != nil {
		return "", errors.Annotatef(err, "cannot begin to keep %s data", kind)
	}
	n.useKind(func(m *datakind.Machine) { held, err = m.Claimed(kind) })
	return held, err
}

// checkKind performs the store's next step in a change of the kind of data, if there is one.
func (n *Node) checkKind() {
	var c *datakind.Check
	n.useKind(func(m *datakind.Machine) { c = m.Check() })
	if c == nil {
		return
	}
	found := datakind.Survey(c, datakind.Store{Views: n.store.Views, Inspect: n.inspect, Data: n.engines.dataEngine})
	if n.stepKind(func(m *datakind.Machine) datakind.Effects { return m.Checked(c, found) }).Drain {
		n.server.AwaitSubmitted()
		n.useKind(func(m *datakind.Machine) { m.Drained(c) })
	}
}

func (n *Node) preselectsTxn() bool { return n.cfg.Storage.EnableTxn && n.cfg.Storage.APIVersion != 2 }

// claimAgain applies storage.enable-txn to a cluster that has forgotten its kind of data.
func (n *Node) claimAgain(ctx context.Context) {
	if c := n.scheduler.cluster.Load(); n.preselectsTxn() && c != nil && c.Data == "" && c.Emptying == 0 {
		n.claimConfigured(ctx)
	}
}

// claimConfigured makes an unused cluster hold the kind of data that the store's settings choose, if any. The
// store also starts if the cluster holds other data: that cannot be changed by a setting of one store.
func (n *Node) claimConfigured(ctx context.Context) {
	kind, setting := registration.TxnData, "storage.enable-txn"
	if n.cfg.Storage.APIVersion == 2 {
		kind, setting = registration.KeyspaceData, "storage.api-version = 2"
	} else if !n.cfg.Storage.EnableTxn {
		return
	}
	if _, err := n.serves(ctx, kind, true); err != nil {
		n.logger.Warn(setting+" has no effect", zap.Error(err))
	}
}
