package view

import (
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
)

// lockedOutFor is how long a refusal shows that a service still runs without its grant.
const lockedOutFor = 2 * time.Minute

// services are the programs that the cluster's own operation needs, by a request that only they repeat. The
// refusals of other programs are no matter of the cluster's health.
var services = []struct {
	request, finding string
	right            access.Right
}{
	{api.OwnPrefix + "/gateway", "a gateway with certificate '%s' is refused, and so are all its clients", access.Admin},
	{api.OwnPrefix + "/backups/report", "a backup with certificate '%s' is refused", access.Admin},
	{audit.SeeNamedMetrics, "certificate '%s' gets the metrics without those of keyspaces and backups", access.Monitor},
}

// lockedOut adds findings about services and tokens that lack their grants. refused are the leader's
// refusals.
func (e *examination) lockedOut(v View, refused []access.Refusal) {
	var table access.Table
	var tokens []api.Token
	at := v.Now()
	v.Read(func(m *machine.Term) { table, tokens = m.Access(), m.Tokens(at) })
	if table.Mode != access.Enforced {
		e.uselessTokens(table, tokens)
		return
	}
	for _, s := range services {
		i := slices.IndexFunc(refused, func(r access.Refusal) bool {
			return strings.Contains(r.May, s.request) && at.Wall.Sub(time.Unix(r.Last, 0)) < lockedOutFor &&
				!slices.ContainsFunc(table.Grants, func(g access.Grant) bool {
					return g.Certificate == r.Certificate && (g.Right == s.right || g.Right == access.Admin)
				})
		})
		if i >= 0 {
			name := form.Printable(refused[i].Certificate)
			e.find(api.Waits, time.Time{}, "shoal ctl access list",
				"if that certificate is yours: `shoal ctl access grant "+name+" "+string(s.right)+"`", s.finding, name)
		}
	}
}

// uselessTokens adds a finding about tokens whose names have no grant. An administrator who does not enforce
// grants may not expect that gateways refuse them.
func (e *examination) uselessTokens(table access.Table, tokens []api.Token) {
	tokens = slices.DeleteFunc(tokens, func(k api.Token) bool { return table.HasGrant(k.Name) })
	if n := len(tokens); n > 0 {
		e.find(api.Waits, time.Time{}, "shoal ctl access token list",
			"give the name a right, such as `shoal ctl access grant "+form.Printable(tokens[0].Name)+" write --keyspace NAME`, "+
				"or revoke the token", "gateways refuse %s whose %s no grant", count(n, "token"), one(n, "name has", "names have"))
	}
}
