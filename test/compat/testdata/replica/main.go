// Command replica is a program that uses the library, for the tests of upgrades. It is built with a release
// and with the present tree.
//
//	replica dir address [member …]
//
// Without members it waits until a group adds it. Each line of the input is a call: apply COMMAND, lead, add
// ADDRESS, restore JSON or read. The output is its result.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/replica"
)

type list struct{ All []string }

func (l *list) Apply(e replica.Entry) []byte {
	l.All = append(l.All, string(e.Command))
	return strconv.AppendInt(nil, int64(len(l.All)), 10)
}

// openStores is replaced if the program is built with stores.go.
var openStores = func(*replica.Config) (closeStores func()) { return func() {} }

func main() {
	dir, addr, members := os.Args[1], os.Args[2], os.Args[3:]
	l := new(list)
	config := replica.Config{
		Dir: dir, Addr: addr, New: func(uint64) replica.StateMachine { return replica.JSON(l) },
		Settings: replica.Settings{SnapshotBytes: 1},
	}
	defer openStores(&config)()
	h, err := replica.Start(config)
	if err != nil {
		log.Fatal(err)
	}
	if len(members) > 0 {
		if _, err := h.Create(context.Background(), 1, members); err != nil {
			log.Fatal(err)
		}
	}
	g, in := h.Group(1), bufio.NewScanner(os.Stdin)
	for in.Scan() {
		call, argument, _ := strings.Cut(in.Text(), " ")
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		answer, err := "", error(nil)
		switch call {
		case "apply":
			var r replica.Result
			r, err = g.Apply(ctx, []byte(argument))
			answer = string(r.Data)
		case "lead":
			err = g.Transfer(ctx, addr)
		case "add":
			_, err = g.Change(ctx, 0, replica.Member{Addr: argument})
		case "restore":
			err = g.Restore(ctx, strings.NewReader(argument))
		case "read":
			_, err = g.Read(ctx, replica.Linearizable, func() { answer = strings.Join(l.All, " ") })
		}
		cancel()
		fmt.Println(answer, err)
	}
	if err := h.Close(); err != nil {
		log.Fatal(err)
	}
}
