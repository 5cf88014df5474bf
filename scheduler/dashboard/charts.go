package dashboard

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/history"
)

const (
	defaultMinutes = 60
	shownClients   = 10
	shownKeys      = 10
)

// charts answers with the history of the last ?minutes=, or with that between ?from= and ?to=.
func charts(s Source, r *http.Request) (any, error) {
	minutes, err := number(r, "minutes", defaultMinutes, 1, int(history.Span.Minutes()))
	if err != nil {
		return nil, err
	}
	now := s.Now().Wall
	to, err := large(r, "to", now.UnixMilli())
	if err != nil {
		return nil, err
	}
	from, err := large(r, "from", to-(time.Duration(minutes)*time.Minute).Milliseconds())
	if err != nil {
		return nil, err
	}
	if from >= to {
		return nil, &refusal{http.StatusBadRequest, fmt.Sprintf("from %d must be before to %d", from, to)}
	}
	store, err := large(r, "store", 0)
	if err != nil {
		return nil, err
	}
	q := history.Query{From: time.UnixMilli(from), To: time.UnixMilli(to), Store: uint64(store)}
	shown := chartsJSON{s.History().Charts(now, q), newPrinter(s.Overview(1))}
	for _, start := range shown.Heat.Start {
		shown.Printed.addBoundary(fromHex(start))
	}
	for _, e := range shown.Events {
		shown.Printed.addSentences(e.Text, e.Detail)
	}
	return shown, nil
}

type chartsJSON struct {
	*history.Charts
	Printed *printer `json:"printed"`
}

// large parses an optional ID, or a time in milliseconds of unix time.
func large(r *http.Request, name string, absent int64) (int64, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return absent, nil
	}
	n, err := strconv.ParseUint(text, 10, 53)
	if err != nil {
		return 0, &refusal{http.StatusBadRequest, fmt.Sprintf("%s %q must be a number below 2^53", name, text)}
	}
	return int64(n), nil
}

// Tables are the lists that change slowly, or take long to compute.
type Tables struct {
	// Schedulers is empty until the leader has asked the others.
	Schedulers []api.MemberHealth `json:"schedulers"`
	Keyspaces  []api.Keyspace     `json:"keyspaces"`
}

type tablesJSON struct {
	Tables
	Clients    []registration.ClientRate `json:"clients"`
	Prefixes   []prefixJSON              `json:"prefixes"`
	Contention api.Contention            `json:"contention"`
	Printed    *printer                  `json:"printed"`
}

type prefixJSON struct {
	Keyspace uint32 `json:"keyspace"`
	Prefix   hexKey `json:"prefix"`
	registration.Rates
}

func tables(s Source, _ *http.Request) (any, error) {
	h, now := s.History(), s.Now().Wall
	shown := tablesJSON{
		Tables: s.Tables(), Clients: h.Clients(now, shownClients), Prefixes: []prefixJSON{},
		Contention: h.Contention(now, shownKeys), Printed: new(printer),
	}
	for _, p := range h.Prefixes(now) {
		shown.Prefixes = append(shown.Prefixes, prefixJSON{p.Keyspace, p.Prefix, p.Rates})
		shown.Printed.addKey(p.Prefix)
	}
	for _, k := range shown.Contention.Keys {
		shown.Printed.addKey(fromHex(k.Key))
		if k.Range != nil {
			shown.Printed.addKey(fromHex(k.Range.Start))
			shown.Printed.addKey(fromHex(k.Range.End))
		}
	}
	return shown, nil
}
