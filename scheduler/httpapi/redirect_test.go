package httpapi

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/scheduler/meta"
)

// following is a scheduler that follows a leader.
type following struct {
	Scheduler
	group *ledGroup
}

func (f following) Group() Group { return f.group }
func (following) Leader() Leader { return nil }

type ledGroup struct {
	Group
	leader atomic.Pointer[meta.MemberInfo]
}

func (*ledGroup) ClusterID() uint64                 { return 0 }
func (*ledGroup) Self() meta.MemberInfo             { return meta.MemberInfo{ID: 3} }
func (g *ledGroup) Leader() (meta.MemberInfo, bool) { return *g.leader.Load(), true }

func TestAFollowerPassesAReadFromALeaderThatHangsToTheNextOne(t *testing.T) {
	group := new(ledGroup)
	next := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTeapot)
	}))
	defer next.Close()
	hanging := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		group.leader.Store(&meta.MemberInfo{ID: 2, ClientURLs: []string{next.URL}})
		<-r.Context().Done()
	}))
	defer hanging.Close()
	group.leader.Store(&meta.MemberInfo{ID: 1, ClientURLs: []string{hanging.URL}})

	a := &API{scheduler: following{group: group}, cfg: Config{Logger: zap.NewNop()}, redirects: new(http.Transport)}
	answer := httptest.NewRecorder()
	a.Redirected(nil).ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/stores", nil))
	require.Equal(t, http.StatusTeapot, answer.Code)
}
