package machine

// operation is the state that an operation keeps in a region's peer. The type is in the operation's own file.
// An operation that needs only some of the methods embeds passive. Every such state must be in
// peer.operations. Otherwise the peer could hibernate before the operation is complete, and callers would get
// no answer when the store stops.
type operation interface {
	// busy reports whether the operation has work. Then the peer stays awake, and proceed runs at each tick.
	busy(p *peer) bool
	// proceed runs in each round that processes the peer, after raft. It ends the operation if it is complete,
	// or if this peer can no longer complete it, for example because it has lost the leadership.
	proceed(m *RaftMachine, p *peer)
	// abandon answers the operation's callers, because the store stops, the peer is destroyed, or its data is
	// damaged. A request that has had no effect gets err. When the region is absorbed, or the peer is loaded
	// again, only those with callers are abandoned: writes, reads and splits (prepareAbsorb, handleReloaded).
	abandon(m *RaftMachine, p *peer, err error)
}

// passive contains methods that do nothing.
type passive struct{}

func (passive) busy(*peer) bool                    { return false }
func (passive) proceed(*RaftMachine, *peer)        {}
func (passive) abandon(*RaftMachine, *peer, error) {}

// operations returns the peer's operations in the order in which they proceed and are abandoned. This is also
// the order in which their callers get answers.
func (p *peer) operations() [13]operation {
	return [...]operation{
		&p.proposals,  // op_write.go
		&p.reads,      // op_read.go
		&p.admin,      // admin.go
		&p.split,      // op_split.go
		&p.size,       // op_size.go
		&p.snap,       // op_snapshot.go
		&p.compaction, // op_compact.go
		&p.leading,    // op_heartbeat.go
		&p.contact,    // op_stale.go
		&p.heal,       // op_heal.go
		&p.confirm,    // op_confirm.go
		&p.damage,     // op_damage.go
		// A merge is the last one, because it may abandon the writes and reads.
		&p.merge, // op_merge.go
	}
}

// isBusy reports whether any operation of a peer has work.
func (p *peer) isBusy() bool {
	for _, op := range p.operations() {
		if op.busy(p) {
			return true
		}
	}
	return false
}

// abandon abandons all operations of a peer.
func (m *RaftMachine) abandon(p *peer, err error) {
	for _, op := range p.operations() {
		op.abandon(m, p, err)
	}
}
