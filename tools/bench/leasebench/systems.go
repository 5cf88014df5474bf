package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/pingcap/errors"
)

// system has leases, and one lock for all clients.
type system interface {
	grant(ttl time.Duration) (lease string, err error)
	renew(lease string) error
	lockAndUnlock(lease string) error
}

// answer has the fields of both systems.
type answer struct {
	ID, Key string
	Result  struct{ TTL string }
	etag    string
}

var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256}, Timeout: 2 * time.Minute}

// send takes the name and the value of at most one header.
func send(method, url, body string, header ...string) (a answer, err error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	req.Header.Set("Content-Type", "application/json")
	if len(header) > 0 {
		req.Header.Set(header[0], header[1])
	}
	res, err := client.Do(req)
	if err != nil {
		return a, err
	}
	defer func() { _ = res.Body.Close() }() // it is only read
	text, err := io.ReadAll(res.Body)
	switch {
	case err != nil, res.StatusCode == http.StatusNoContent:
		return answer{etag: res.Header.Get("ETag")}, err
	case res.StatusCode != http.StatusOK:
		return a, errors.Errorf("%s %s: %s", method, url, text)
	}
	err = json.Unmarshal(text, &a)
	return a, err
}

// shoal and etcd are URLs.
type (
	shoal string
	etcd  string
)

func (s shoal) grant(ttl time.Duration) (string, error) {
	a, err := send("POST", string(s)+"/v1/leases", fmt.Sprintf(`{"ttl":"%v"}`, ttl))
	return a.ID, err
}

func (s shoal) renew(lease string) error {
	_, err := send("POST", string(s)+"/v1/leases/"+lease+"/renew", "")
	return err
}

func (s shoal) lockAndUnlock(lease string) error {
	a, err := send("PUT", string(s)+"/v1/keys/lock?wait=1m&lease="+lease, "v", "If-None-Match", "*")
	if err == nil {
		_, err = send("DELETE", string(s)+"/v1/keys/lock", "", "If-Match", a.etag)
	}
	return err
}

func (e etcd) grant(ttl time.Duration) (string, error) {
	a, err := send("POST", string(e)+"/v3/lease/grant", fmt.Sprintf(`{"TTL":%d}`, ttl/time.Second))
	return a.ID, err
}

func (e etcd) renew(lease string) error {
	a, err := send("POST", string(e)+"/v3/lease/keepalive", fmt.Sprintf(`{"ID":%q}`, lease))
	if err == nil && a.Result.TTL == "" {
		return errors.New("etcd has not renewed a lease")
	}
	return err
}

func (e etcd) lockAndUnlock(lease string) error {
	a, err := send("POST", string(e)+"/v3/lock/lock", fmt.Sprintf(`{"name":"bG9jaw==","lease":%q}`, lease))
	if err == nil {
		_, err = send("POST", string(e)+"/v3/lock/unlock", fmt.Sprintf(`{"key":%q}`, a.Key))
	}
	return err
}
