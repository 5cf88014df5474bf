// Command kv keeps keys on several hosts, and serves them over HTTP.
//
//	kv -id node0 -found ~/node0    # later starts omit -found
//	kv -id node1 -haddr localhost:11001 -raddr localhost:12001 -join :11000 ~/node1
//	kv -id node2 -haddr localhost:11002 -raddr localhost:12002 -join :11000 ~/node2
//
//	curl -XPOST localhost:11000/key -d '{"user1": "batman", "user2": "robin"}'
//	curl localhost:11001/key/user1
//	curl -XDELETE localhost:11002/key/user2
//	curl localhost:11000/status
//
// Every host answers reads itself and passes writes to the leader; with ?redirect it sends the client there.
// A read sees all earlier writes. ?consistent does not rely on clocks, and ?stale reads what the host has,
// which may be old. With ?stale&max_stale=2s, a host that has not heard the leader for longer asks it.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/replica"
)

// state is what all hosts have.
type state struct {
	Keys map[string]string
	// Hosts are the IDs and HTTP addresses of the members, by their addresses for each other.
	Hosts map[string]node
}

type node struct {
	ID   string `json:"id"`
	HTTP string `json:"http"`
	Addr string `json:"addr"`
}

// command changes the state.
type command struct {
	Set    map[string]string `json:"set,omitempty"`
	Delete string            `json:"delete,omitempty"`
	Host   *node             `json:"host,omitempty"`
}

func (s *state) Apply(e replica.Entry) []byte {
	if s.Keys == nil {
		s.Keys, s.Hosts = make(map[string]string), make(map[string]node)
	}
	var c command
	if err := json.Unmarshal(e.Command, &c); err != nil {
		return []byte(err.Error())
	}
	for k, v := range c.Set {
		s.Keys[k] = v
	}
	delete(s.Keys, c.Delete)
	if c.Host != nil {
		s.Hosts[c.Host.Addr] = *c.Host
	}
	return nil
}

func main() {
	self, join := node{}, ""
	flag.StringVar(&self.ID, "id", "", "name of this host; default: its address")
	flag.StringVar(&self.HTTP, "haddr", "localhost:11000", "address for HTTP")
	flag.StringVar(&self.Addr, "raddr", "localhost:12000", "address for the other hosts")
	flag.StringVar(&join, "join", "", "HTTP address of a member, which adds this host")
	found := flag.Bool("found", false, "create the group; only for the first start of the first host")
	redirect := flag.Bool("redirect", false, "redirect writes to the leader instead of passing them on")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: kv [flags] directory")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() != 1 {
		flag.Usage()
		os.Exit(2)
	}
	s, err := open(flag.Arg(0), self, *found, join)
	if err != nil {
		log.Fatal(err)
	}
	s.redirect = *redirect
	log.Fatal(http.ListenAndServe(self.HTTP, s))
}

type server struct {
	*replica.Group
	state    *state
	redirect bool
}

// open starts this host. A new one founds a group, or asks the host at join to add it.
func open(dir string, self node, found bool, join string) (*server, error) {
	if self.ID == "" {
		self.ID = self.Addr
	}
	members := []string{self.Addr} // without a replica, Open then fails instead of waiting
	if join != "" {
		members = nil
		go askToJoin(self, join)
	}
	s := &server{state: new(state)}
	var err error
	if found {
		s.Group, err = replica.Found(dir, self.Addr, replica.JSON(s.state))
	} else {
		s.Group, err = replica.Open(dir, self.Addr, members, replica.JSON(s.state))
	}
	if err != nil {
		return nil, err
	}
	go func() { // without a majority this waits
		if err := s.apply(context.Background(), command{Host: &self}); err != nil {
			log.Print(err)
		}
	}()
	return s, nil
}

// askToJoin repeats the request until the group has answered. For a member it changes nothing.
func askToJoin(self node, join string) {
	if strings.HasPrefix(join, ":") {
		join = "localhost" + join
	}
	body, _ := json.Marshal(self)
	for {
		resp, err := http.Post("http://"+join+"/join", "application/json", bytes.NewReader(body))
		if err == nil {
			text, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return
			}
			err = errors.New(strings.TrimSpace(string(text)))
		}
		log.Printf("%s has not added this host yet: %v", join, err)
		time.Sleep(time.Second)
	}
}

func (s *server) apply(ctx context.Context, c command) error {
	body, err := json.Marshal(c)
	if err == nil {
		_, err = s.Apply(ctx, body)
	}
	return err
}

// patience is how long a request waits for a leader.
const patience = 5 * time.Second

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	key, isKey := strings.CutPrefix(r.URL.Path, "/key/")
	switch {
	case r.Method == http.MethodGet && isKey && key != "":
		s.get(ctx, w, r, key)
	case r.Method == http.MethodDelete && isKey && key != "":
		s.write(ctx, w, r, command{Delete: key})
	case r.Method == http.MethodPost && r.URL.Path == "/key":
		var pairs map[string]string
		if read(w, r, &pairs) {
			s.write(ctx, w, r, command{Set: pairs})
		}
	case r.Method == http.MethodPost && r.URL.Path == "/join":
		var n node
		if read(w, r, &n) {
			_, err := s.Change(ctx, 0, replica.Member{Addr: n.Addr})
			answer(w, err)
		}
	case r.Method == http.MethodGet && r.URL.Path == "/status":
		s.status(ctx, w)
	default:
		http.NotFound(w, r)
	}
}

func read(w http.ResponseWriter, r *http.Request, to any) bool {
	err := json.NewDecoder(io.LimitReader(r.Body, replica.MaxCommand)).Decode(to)
	if err != nil {
		http.Error(w, "the body must be JSON: "+err.Error(), http.StatusBadRequest)
	}
	return err == nil
}

// answer reports how a write ended.
func answer(w http.ResponseWriter, err error) {
	var failed *replica.Error
	switch {
	case err == nil:
	case errors.As(err, &failed) && failed.Outcome == replica.Undetermined:
		http.Error(w, err.Error(), http.StatusGatewayTimeout)
	case errors.Is(err, replica.ErrTooLarge):
		http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
	default:
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func (s *server) write(ctx context.Context, w http.ResponseWriter, r *http.Request, c command) {
	if s.redirect || r.URL.Query().Has("redirect") {
		var leader node
		now := s.Status()
		_, err := s.Read(ctx, replica.Stale, func() { leader = s.state.Hosts[now.Leader.Addr] })
		if err == nil && leader.HTTP != "" && now.Leader != now.Self {
			http.Redirect(w, r, "http://"+leader.HTTP+r.URL.Path, http.StatusTemporaryRedirect)
			return
		}
	}
	answer(w, s.apply(ctx, c))
}

// levels are the names of the levels, as parameters or as values of level.
var levels = map[string]replica.Consistency{
	"default": replica.Leased, "consistent": replica.Linearizable, "stale": replica.Stale,
}

// level returns the level of a read, and the longest time without the leader for which it may be stale.
func level(r *http.Request) (chosen replica.Consistency, most time.Duration, err error) {
	chosen, query, n := replica.Leased, r.URL.Query(), 0
	for name, level := range levels {
		if query.Has(name) || query.Get("level") == name {
			chosen = level
			n++
		}
	}
	if n > 1 || n == 0 && query.Has("level") {
		return chosen, 0, errors.New("choose one level: default, consistent or stale")
	}
	if !query.Has("max_stale") {
		return chosen, math.MaxInt64, nil
	}
	most, err = time.ParseDuration(query.Get("max_stale"))
	return chosen, most, err
}

func (s *server) get(ctx context.Context, w http.ResponseWriter, r *http.Request, key string) {
	level, most, err := level(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	value := ""
	look := func() { value = s.state.Keys[key] }
	now, err := s.Read(ctx, level, look)
	if err == nil && level == replica.Stale && now.LastContact > most {
		now, err = s.Read(ctx, replica.Leased, look)
	}
	if err != nil {
		answer(w, err)
		return
	}
	w.Header().Set("X-Consul-Index", strconv.FormatUint(now.Applied, 10))
	w.Header().Set("X-Consul-KnownLeader", strconv.FormatBool(now.Leader.Addr != ""))
	w.Header().Set("X-Consul-LastContact", strconv.FormatInt(now.LastContact.Milliseconds(), 10))
	w.Header().Set("X-Consul-Effective-Consistency", now.Consistency.String())
	reply(w, map[string]string{key: value})
}

func (s *server) status(ctx context.Context, w http.ResponseWriter) {
	var all struct {
		Me        node   `json:"me"`
		Leader    node   `json:"leader"`
		Followers []node `json:"followers"`
	}
	now, err := s.Read(ctx, replica.Stale, nil)
	if err == nil {
		_, err = s.Read(ctx, replica.Stale, func() {
			all.Me, all.Leader = s.state.Hosts[now.Self.Addr], s.state.Hosts[now.Leader.Addr]
			for _, m := range now.Members {
				if m != now.Leader {
					all.Followers = append(all.Followers, s.state.Hosts[m.Addr])
				}
			}
		})
	}
	if err != nil {
		answer(w, err)
		return
	}
	reply(w, all)
}

func reply(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(value); err != nil {
		log.Print(err)
	}
}
