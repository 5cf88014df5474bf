package httpapi

import (
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/meta"
)

// historyPath, below api.OwnPrefix, has the files of a member's history, for the leader's dashboard.
const historyPath = "/history"

// listedContention limits the keys in the answer of /contention.
const listedContention = 1000

func (a *API) historyRoutes() []route {
	return []route{
		{"GET", historyPath, a.onMember(a.httpHistory)},
		{"GET", "/contention", a.onCluster(a.httpContention)},
	}
}

func (a *API) httpHistory(_ Group, w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/x-tar")
	if err := a.cfg.ExportHistory(w); err != nil {
		writeError(w, err) // nothing has been sent yet, or the connection is broken
	}
}

func (a *API) httpContention(t *term, _ *http.Request) (any, error) {
	return a.cfg.Contention(t.Now().Wall, listedContention), nil
}

// AskHistory returns what another member's ExportHistory writes. The caller closes it.
func (a *API) AskHistory(ctx context.Context, m meta.MemberInfo) (io.ReadCloser, error) {
	if len(m.ClientURLs) == 0 {
		return nil, errors.New("the member has never run")
	}
	url := strings.TrimSuffix(a.cfg.Security.URL(m.ClientURLs[0]), "/") + api.OwnPrefix + historyPath
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true
	// Without this header, a member of an earlier release would forward the request back to this leader.
	req.Header.Set(redirectorHeader, a.cfg.Name)
	res, err := a.redirects.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		return nil, errors.Join(errors.Errorf("the member answers %s", res.Status), res.Body.Close())
	}
	return res.Body, nil
}
