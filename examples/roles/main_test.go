package main

import (
	"bufio"
	"io"
	"net"
	"regexp"
	"testing"

	"github.com/shoal-kv/shoal/replica"
)

func TestRoles(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	l.Close()
	g, err := replica.Found(t.TempDir(), addr, replica.JSON(new(nothing)))
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	r, w := io.Pipe()
	go show(t.Context(), w, g)
	want := regexp.MustCompile(`^term \d+:  ` + regexp.QuoteMeta(addr) + ` leader$`)
	for lines := bufio.NewScanner(r); lines.Scan(); { // it begins as a voter
		if want.MatchString(lines.Text()) {
			return
		}
		t.Log(lines.Text())
	}
	t.Error("no leader was printed")
}
