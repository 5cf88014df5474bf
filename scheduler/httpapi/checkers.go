package httpapi

import (
	"net/http"
	"time"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// checkerRoutes pause merges. A bulk load of TiKV's client for Java does that while the regions that it has
// split are still empty.
func (a *API) checkerRoutes() []route {
	return []route{
		{"GET", "/checker/{name}", a.onCluster(httpChecker)},
		{"POST", "/checker/{name}", a.onCluster(withBody(httpPauseChecker))},
	}
}

func requireMergeChecker(r *http.Request) error {
	if name := r.PathValue("name"); name != "merge" {
		return notFound("only the checker merge can be paused, not %q: the enable-… items of the configuration switch the others",
			name)
	}
	return nil
}

func httpChecker(t *term, r *http.Request) (any, error) {
	now, paused := t.Now().Now, false
	t.Read(func(m *machine.Term) { paused = now.Before(m.Schedule.MergesPausedUntil()) })
	return map[string]bool{"paused": paused}, requireMergeChecker(r)
}

// httpPauseChecker pauses merges for delay seconds; 0 ends the pause.
func httpPauseChecker(t *term, r *http.Request, body api.PauseRequest) (any, error) {
	if err := requireMergeChecker(r); err != nil {
		return nil, err
	}
	if body.Delay == nil || *body.Delay < 0 || *body.Delay > longestPause {
		return nil, badRequest("delay must be given, in seconds, and lie between 0, which resumes merges, and %d", longestPause)
	}
	err := t.act(func(m *machine.Term, at machine.Now) error {
		m.Schedule.PauseMerges(at.Now.Add(time.Duration(*body.Delay) * time.Second))
		return nil
	})
	if *body.Delay == 0 {
		return "Resume the checker successfully.", err
	}
	return "Pause the checker successfully.", err
}
