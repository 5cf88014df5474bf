package sim

import (
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/ingest"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
)

// load ingests one version of a transaction's key: all replicas of the region create a table with it, and
// then the leader makes it visible.
func (s *script) load(w []string) error {
	leader, err := s.find(w[4])
	if err != nil {
		return err
	}
	v := leader.st.View(contextOf(leader, w[0]).RegionId)
	if v == nil {
		return errors.New("the store has no peer of the region")
	}
	at := storage.Target{RegionID: v.Region.Id, Epoch: v.Region.RegionEpoch}
	row := &rows{
		id: []byte(w[2]), list: []ingest.Row{{Key: []byte(w[0]), Value: []byte(w[1])}}, version: s.stamps[w[2]],
	}
	var tables []storage.Table
	for _, peer := range v.Region.Peers {
		st := s.c.storeWith(peer.StoreId)
		if tables, err = s.loadStep(st, func(answer func(any)) { st.front.writeTables(at, row, answer) }); err != nil {
			return err
		}
	}
	_, err = s.loadStep(leader, func(answer func(any)) { leader.front.ingest(at, tables, answer) })
	return err
}

// loadStep sends one request of a load, and waits for its success.
func (s *script) loadStep(to *store, send func(answer func(any))) ([]storage.Table, error) {
	const patience = 10 * time.Second
	var answer any
	s.c.call(s.hand, to.p, patience, send, func(resp any) { answer = resp })
	if err := s.until(patience, func() bool { return answer != nil }); err != nil {
		return nil, err
	}
	got, ok := answer.(*loadAnswer)
	switch {
	case ok && got.GetRegionError().GetDiskFull() != nil:
		return nil, errDiskFull
	case !ok || got.failed != (request.Failure{}):
		return nil, errors.Errorf("store %d answers %+v", to.id, answer)
	}
	return got.tables, nil
}

var errDiskFull = errors.NewNoStackError("a disk is full")
