package meta

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
)

// askMemberBy limits the request to one member of a new group.
const askMemberBy = time.Second

// listed is a member in the list that every member serves to the others.
type listed struct {
	Name       string   `json:"name"`
	PeerURLs   []string `json:"peerURLs"`
	ClientURLs []string `json:"clientURLs"` // empty until the member has run
}

// checkFirstStart returns an error if this member's group has run before. The member has then lost its data,
// and with it its votes and the entries that it has acknowledged. Under its old identity it could make the
// group lose them. Members that do not answer are ignored, because the members of a new group start in any
// order.
func checkFirstStart(ctx context.Context, cfg *Config) error {
	client := membersClient(cfg)
	for pair := range strings.SplitSeq(cfg.InitialCluster, ",") {
		name, url, _ := strings.Cut(pair, "=")
		if name == cfg.Name {
			continue
		}
		group, _, err := listMembers(ctx, client, cfg.Security.URL(url))
		if err != nil {
			continue
		}
		if err := checkAbsent(group, cfg); err != nil {
			return err
		}
	}
	return nil
}

func membersClient(cfg *Config) *http.Client {
	transport := cfg.Security.Transport()
	transport.DisableKeepAlives = true
	return &http.Client{Transport: transport, Timeout: askMemberBy}
}

// listMembers returns the group of the member at a peer URL, or emptyHeader's value if it has no data.
func listMembers(ctx context.Context, client *http.Client, url string) (group []listed, emptyOf string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(url, "/")+"/members", nil)
	if err != nil {
		return nil, "", err
	}
	res, err := client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = res.Body.Close() }() // only reads
	if emptyOf = res.Header.Get(emptyHeader); emptyOf == "" {
		err = json.NewDecoder(res.Body).Decode(&group)
	}
	return group, emptyOf, err
}

// checkAbsent returns an error if a group runs, unless this member is a member of it that has never run.
func checkAbsent(group []listed, cfg *Config) error {
	var running string // where clients can reach another member
	known := false
	for _, m := range group {
		switch {
		case !slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(cfg.AdvertisePeerURLs, u) }):
			if len(m.ClientURLs) > 0 {
				running = m.ClientURLs[0]
			}
		case len(m.ClientURLs) > 0:
			known = true
		default:
			return nil
		}
	}
	const join = "start this one with --join %s instead of --initial-cluster"
	switch {
	case running == "":
		return nil
	case known:
		_, address, _ := strings.Cut(running, "://")
		return errors.Errorf("the group runs, and %s is a member of it that has run before, but %s has no data. If the data is "+
			"elsewhere, name that directory. If it is lost, remove the member with `shoal ctl --pd %s member delete name %s`, and "+
			join, cfg.Name, cfg.DataDir, address, cfg.Name, running)
	}
	return errors.Errorf("the group runs already, without %s: "+join, cfg.Name, running)
}
