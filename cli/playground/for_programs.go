package playground

import (
	"encoding/json"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/pingcap/errors"
)

// shownAddresses is what -o json prints when the cluster is ready.
type shownAddresses struct {
	// PD has the host:port of each scheduler.
	PD []string `json:"pd"`
	// HTTP is the URL of the gateway; empty if there is none.
	HTTP      string `json:"http,omitempty"`
	Dashboard string `json:"dashboard"`
	Dir       string `json:"dir"`
}

// printAddresses prints the line of -o json. A program would not notice that the gateway is missing before
// its first request, so that is an error here.
func (p *playground) printAddresses(pd, gateway string) error {
	if p.answer == nil {
		return nil
	}
	if gateway == "" && !p.NoHTTP {
		return errors.New("the HTTP gateway has not started: add --free-ports, or --no-http")
	}
	a := shownAddresses{PD: strings.Split(pd, ","), HTTP: gateway, Dir: p.dir}
	a.Dashboard = p.url(a.PD[0]) + "/dashboard"
	return json.NewEncoder(p.answer).Encode(a)
}

// stopAtEnd sends a signal when a reader ends. A pipe ends with the program that has its other end, even if
// that program is killed.
func stopAtEnd(in io.Reader, signals chan<- os.Signal) {
	// That program may have read the output too. The next line would then end this process before it has removed
	// its data.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	go func() { // it ends with the process, because a read of standard input cannot be interrupted
		_, _ = io.Copy(io.Discard, in) // an error is an end too
		signals <- syscall.SIGHUP
	}()
}
