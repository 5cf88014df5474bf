package server

import (
	"context"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/dashboard"
	"github.com/shoal-kv/shoal/scheduler/history"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

const (
	// historyDir is the folder of the history in the data directory.
	historyDir = "history"
	// saveHistoryEvery is how much of the history a crash can lose.
	saveHistoryEvery = time.Minute
	// queuedReports is the number of heartbeats that may wait for the history.
	queuedReports = 1024
	// importTimeout limits the transfer of another member's history.
	importTimeout = time.Minute
)

// recording is the scheduler's history, with the heartbeats that wait for it. It outlasts terms.
type recording struct {
	history.History
	reports chan history.Report
	// files guards keys, and is held while the files are loaded or changed.
	files sync.Mutex
	keys  history.Sealer // nil until this member has led
}

// report never blocks, so neither a slow disk nor a query delays a heartbeat. A dropped report loses nothing
// but resolution, because the store's next one has totals.
func (r *recording) report(report history.Report) {
	select {
	case r.reports <- report:
	default:
	}
}

func (s *Server) historyDir(keys history.Sealer) history.Dir {
	return history.Dir{Path: filepath.Join(s.cfg.DataDir, historyDir), Sealer: keys}
}

// openHistory must precede each change of the history. Only a term has the data keys, so the first one loads
// the files. A follower merely lets them expire.
func (s *Server) openHistory(t *term) {
	h := &s.history
	h.files.Lock()
	defer h.files.Unlock()
	loaded := h.keys != nil
	h.keys = t.store.Keys()
	if loaded {
		return
	}
	if err := h.Load(s.historyDir(h.keys)); err != nil {
		s.log.Warn("a part of the dashboard's history is unreadable, and is skipped", zap.Error(err))
	}
}

// keepHistory records the history while this member leads, and saves it, until ctx ends.
func (s *Server) keepHistory(ctx context.Context) {
	h := &s.history
	defer s.saveHistory()
	record, save := time.NewTicker(dashboard.RecordEvery), time.NewTicker(saveHistoryEvery)
	defer record.Stop()
	defer save.Stop()
	var recorder dashboard.Recorder
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-h.reports:
			if t := s.term.Load(); t != nil {
				s.openHistory(t)
				h.Add(r)
			}
		case <-record.C:
			if t, source := s.term.Load(), s.view(); t != nil && source != nil {
				s.openHistory(t)
				recorder.Record(source)
			}
		case <-save.C:
			s.saveHistory()
		}
	}
}

func (s *Server) saveHistory() {
	s.history.files.Lock()
	defer s.history.files.Unlock()
	dir, now := s.historyDir(s.history.keys), s.cfg.Clocks.Wall()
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

// exportHistory first saves, because this member may have led until a moment ago.
func (s *Server) exportHistory(w io.Writer) error {
	s.saveHistory()
	return s.historyDir(nil).Export(w)
}

// collectHistory adds what the other members have recorded. They record nothing during this term, so one
// answer of each is enough. A member that is down is asked again.
func (s *Server) collectHistory(ctx context.Context, t *term) {
	ctx, cancel := context.WithCancel(ctx)
	t.running.Go(func() { <-t.leadership.Lost(); cancel() })
	s.openHistory(t)
	node := s.node.Load()
	for _, m := range node.Members() {
		if m.ID != node.Self().ID {
			t.running.Go(func() { s.awaitHistory(ctx, t, m.ID) })
		}
	}
}

// awaitHistory returns when a member's history is imported, the member is removed, or ctx ends.
func (s *Server) awaitHistory(ctx context.Context, t *term, id uint64) {
	for {
		members := s.node.Load().Members() // the member may return at another address
		i := slices.IndexFunc(members, func(m meta.MemberInfo) bool { return m.ID == id })
		if i < 0 {
			return
		}
		err := s.importHistory(ctx, t, members[i])
		if err == nil {
			return
		}
		s.log.Debug("the dashboard lacks a scheduler's history", zap.String("name", members[i].Name), zap.Error(err))
		if !wait.Sleep(ctx, dashboard.RecordEvery) {
			return
		}
	}
}

func (s *Server) importHistory(ctx context.Context, t *term, m meta.MemberInfo) error {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	archive, err := s.api.AskHistory(ctx, m)
	if err != nil {
		return err
	}
	defer archive.Close()
	damaged, err := s.history.Import(archive, t.store.Keys(), s.cfg.Clocks.Wall())
	if damaged > 0 {
		s.log.Warn("a part of another scheduler's history is unreadable, and is skipped", zap.String("name", m.Name),
			zap.Int("files", damaged))
	}
	return err
}
