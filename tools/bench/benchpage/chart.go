package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoal-kv/shoal/cli/bench"
)

const (
	panelWidth, panelHeight = 450, 200
	margin, barGap          = 24, 2
	legend                  = 34
	perLine                 = 2 // panels
)

var (
	colours = []string{"#0b6e99", "#d98c21", "#8a8f98", "#6a994e"}
	titles  = map[string]string{
		"put": "puts", "get": "linearizable gets", "txn": "transactions that write two keys", "txn get": "gets in transactions",
	}
)

// draw draws a panel of bars for each operation. A panel's highest bar is its greatest figure.
func draw(rows []bench.Compared) string {
	var peers []string
	for _, r := range rows {
		if !slices.Contains(peers, r.Peer) {
			peers = append(peers, r.Peer)
		}
	}
	panels := operations(rows)
	lines := (len(panels) + perLine - 1) / perLine
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11">`+"\n",
		perLine*panelWidth, legend+lines*panelHeight)
	b.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	for i, peer := range peers {
		fmt.Fprintf(&b, `<rect x="%d" y="12" width="12" height="12" fill="%s"/><text x="%d" y="22">%s</text>`+"\n",
			margin+i*110, colours[i%len(colours)], margin+i*110+17, peer)
	}
	for i, operation := range panels {
		own := slices.DeleteFunc(slices.Clone(rows), func(r bench.Compared) bool { return r.Operation != operation })
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">`+"\n", i%perLine*panelWidth, legend+i/perLine*panelHeight)
		drawPanel(&b, own, peers)
		b.WriteString("</g>\n")
	}
	return b.String() + "</svg>\n"
}

// drawPanel draws a group of bars for each number of clients.
func drawPanel(b *strings.Builder, rows []bench.Compared, peers []string) {
	var clients []int
	var own []string // the peers of this panel
	most := 0.0
	for _, r := range rows {
		most = max(most, r.PerSecond)
		if !slices.Contains(own, r.Peer) {
			own = append(own, r.Peer)
		}
		if !slices.Contains(clients, r.Clients) {
			clients = append(clients, r.Clients)
		}
	}
	const top, bottom = 44, panelHeight - 22
	fmt.Fprintf(b, `<text x="%d" y="18" font-weight="bold">%s per second</text>`+"\n", margin, titles[rows[0].Operation])
	group := (panelWidth - 2*margin) / len(clients)
	bar := (group - 14) / len(own)
	for _, r := range rows {
		x := margin + slices.Index(clients, r.Clients)*group + slices.Index(own, r.Peer)*bar
		height := r.PerSecond / most * (bottom - top)
		fmt.Fprintf(b, `<rect x="%d" y="%.1f" width="%d" height="%.1f" fill="%s"/>`, x, bottom-height, bar-barGap, height,
			colours[slices.Index(peers, r.Peer)%len(colours)])
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle" font-size="9">%s</text>`+"\n",
			float64(x)+float64(bar-barGap)/2, bottom-height-4, short(r.PerSecond))
	}
	for i, n := range clients {
		fmt.Fprintf(b, `<text x="%d" y="%d" text-anchor="middle">%d client%s</text>`+"\n",
			margin+i*group+(group-14)/2, bottom+15, n, map[bool]string{false: "s"}[n == 1])
	}
}

func short(n float64) string {
	if n < 1000 {
		return fmt.Sprintf("%.0f", n)
	}
	return fmt.Sprintf("%.1fk", n/1000)
}
