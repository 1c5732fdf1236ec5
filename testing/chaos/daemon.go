package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// callTime is the time after which a call counts as hung, even on a busy machine.
const callTime = 2 * time.Minute

// slow is the duration above which a call is logged.
const slow = 5 * time.Second

// refused is an error response from a daemon.
type refused struct {
	code int
	text string
}

func (r *refused) Error() string { return fmt.Sprintf("%d: %s", r.code, r.text) }

// codeOf returns the HTTP status of a refusal, or 0 if there was no response.
func codeOf(err error) int {
	var r *refused
	if errors.As(err, &r) {
		return r.code
	}
	return 0
}

// daemon is an API client on a host's unix socket, which faults on the underlay do not affect.
type daemon struct {
	host *lab.Host
	http *http.Client
	log  func(string)
}

func newDaemon(h *lab.Host, log func(string)) *daemon {
	c := h.HTTP()
	c.Transport.(*http.Transport).DisableKeepAlives = true // the host may reboot between calls
	return &daemon{host: h, http: c, log: log}
}

// call sends a request and decodes the response into out, if it is not nil.
func (d *daemon) call(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()

	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(b)
	}

	req, err := http.NewRequestWithContext(ctx, method, "http://minictl"+path, body)
	if err != nil {
		return err
	}

	req.Header.Set("Content-Type", "application/json")
	began := time.Now()
	defer func() {
		if took := time.Since(began); took > slow {
			d.log(fmt.Sprintf("  %s: %s %s took %v", d.host.Name(), method, path, took.Round(time.Millisecond)))
		}
	}()

	resp, err := d.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode >= 400 {
		var e struct{ Message string }
		_ = json.NewDecoder(resp.Body).Decode(&e) // without a message the code has to do
		return &refused{resp.StatusCode, e.Message}
	}
	if out == nil {
		_, err = io.Copy(io.Discard, resp.Body)
		return err
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

// endpoint is the API's view of a container on one network.
type endpoint struct {
	NetworkID  string
	EndpointID string
	IPAddress  string
	MacAddress string
	DNSNames   []string
	IPAMConfig *struct{ IPv4Address string } // what was asked for
}

// asked returns the requested static address, or "".
func (e endpoint) asked() string {
	if e.IPAMConfig == nil {
		return ""
	}
	return e.IPAMConfig.IPv4Address
}

// container is the API's view of a container.
type container struct {
	ID, Name string
	State    struct {
		Status string
		Pid    int
		Error  string
	}
	NetworkSettings struct{ Networks map[string]endpoint }
}

func (b *container) running() bool { return b.State.Status == "running" }

// containers inspects all containers of a host but the site's.
func (d *daemon) containers(ctx context.Context) ([]container, error) {
	var list []struct{ ID string }
	if err := d.call(ctx, "GET", "/containers/json?all=1", nil, &list); err != nil {
		return nil, err
	}

	var out []container
	for _, c := range list {
		var b container
		err := d.call(ctx, "GET", "/containers/"+c.ID+"/json", nil, &b)
		if codeOf(err) == http.StatusNotFound {
			continue // removed meanwhile
		}
		if err != nil {
			return nil, err
		}
		if !b.servesSite() {
			out = append(out, b)
		}
	}
	return out, nil
}

// network is the API's view of a global network.
type network struct {
	ID   string `json:"Id"`
	Name string
	IPAM struct {
		Config []struct{ Subnet netip.Prefix }
	}
	Status struct {
		IPAM struct {
			Subnets map[string]struct{ IPsInUse, DynamicIPsAvailable int }
		}
	}
	Reserves map[string][]netip.Addr
}

// overlays lists the cluster's networks as a host knows them, without the proxies'.
func (d *daemon) overlays(ctx context.Context) ([]network, error) {
	var out []network
	filters := url.QueryEscape(`{"driver":["overlay"]}`)
	err := d.call(ctx, "GET", "/networks?filters="+filters, nil, &out)
	return slices.DeleteFunc(out, func(n network) bool { return n.Name == edgeName }), err
}

// status is the response of /cluster/status.
type status struct {
	Epoch, Leader, Self string
	Summary             []string
	Findings            []finding
	Nodes               []struct{ ID, Name, Status, Role, NodeRole, Addr string }
}

func (d *daemon) status(ctx context.Context) (s status, err error) {
	return s, d.call(ctx, "GET", "/cluster/status", nil, &s)
}
