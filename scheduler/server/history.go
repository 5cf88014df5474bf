package server

import (
	"context"
	"path/filepath"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
)

const (
	// historyDir is the folder of the history in the data directory.
	historyDir = "history"
	// saveHistoryEvery is how much of the history a crash can lose.
	saveHistoryEvery = time.Minute
	// queuedReports is the number of heartbeats that may wait for the history.
	queuedReports = 1024
)

// recording is the scheduler's history, with the heartbeats that wait for it. It outlasts terms.
type recording struct {
	history.History
	reports chan history.Report
}

// report never blocks, so neither a slow disk nor a query delays a heartbeat. A dropped report loses nothing
// but resolution, because the store's next one has totals.
func (r *recording) report(report history.Report) {
	select {
	case r.reports <- report:
	default:
	}
}

// keepHistory records the history while this member leads, and saves it, until ctx ends. Only a term has the
// data keys, so the first one loads the files. A follower merely lets them expire.
func (s *Server) keepHistory(ctx context.Context) {
	h, dir := &s.history, history.Dir{Path: filepath.Join(s.cfg.DataDir, historyDir)}
	leads := func() bool {
		t, first := s.term.Load(), dir.Sealer == nil
		if t == nil {
			return false
		}
		if dir.Sealer = t.store.Keys(); !first {
			return true
		}
		if err := h.Load(dir); err != nil {
			s.log.Warn("a part of the dashboard's history is unreadable, and is skipped", zap.Error(err))
		}
		return true
	}
	defer func() { s.saveHistory(dir) }()
	record, save := time.NewTicker(dashboard.RecordEvery), time.NewTicker(saveHistoryEvery)
	defer record.Stop()
	defer save.Stop()
	var recorder dashboard.Recorder
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-h.reports:
			if leads() {
				h.Add(r)
			}
		case <-record.C:
			if source := s.view(); source != nil && leads() {
				recorder.Record(source)
			}
		case <-save.C:
			s.saveHistory(dir)
		}
	}
}

func (s *Server) saveHistory(dir history.Dir) {
	now := s.cfg.Clocks.Wall()
	s.history.Expire(now)
	err := dir.Expire(now) // first, because it makes room on a full disk
	if dir.Sealer != nil {
		err = errors.Join(err, s.history.Save(dir))
	}
	if s.node.Load().Encryption().On() {
		err = errors.Join(err, dir.RemovePlaintext())
	}
	if err != nil {
		s.log.Warn("the dashboard's history could not be saved; a restart would lose its latest part", zap.Error(err))
	}
}
