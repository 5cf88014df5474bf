package machine

// A peer has caught up once it has applied everything that was committed at some time after its start. Its
// own commit index does not show that, because a leader never sends a commit index beyond the peer's log. A
// read index does (op_read.go): it needs a majority, and leaders of every release answer it.

// FindLagging asks for the regions whose peers have not proved yet that they have caught up, and makes these
// peers seek the proof. Tell is called once, unless the machine has stopped. Peers without data are omitted:
// they may belong to no region, and otherwise their leaders report them to the scheduler as pending.
type FindLagging struct{ Tell func(regions []uint64) }

func (FindLagging) IsMail() {}

// maxCatchUpRequests limits a store's requests for one FindLagging, which could fill the transport's queues.
const maxCatchUpRequests = 512

func (rd *reader) handleFindLagging(mail FindLagging) {
	var lagging []uint64
	for _, p := range rd.peers.all() {
		if p.ending || !p.initialized() || p.hasCaughtUp() {
			continue
		}
		lagging = append(lagging, p.regionID)
		if len(lagging) <= rd.cfg.shareOf(maxCatchUpRequests) && !p.reads.busy() {
			rd.handleRead(&ReadRequest{
				RegionID: p.regionID, Version: p.region.RegionEpoch.Version, Replica: true, Grant: func(ReadGrant, error) {},
			})
		}
	}
	rd.reply(func(error) { mail.Tell(lagging) }, nil)
}

func (p *peer) hasCaughtUp() bool {
	return p.damage.reason == "" && (p.reads.granted || p.isLeader() && p.applied.Term == p.term())
}
