package main

import (
	"context"
	"maps"
	"net/http"
	"net/url"
)

func (w *world) user(ctx context.Context, client int, s step) {
	switch s.op {
	case opNetCreate, opNetRemove:
		s.host = w.roles.manager(s.host)
		w.userNetwork(ctx, client, s)
		return
	case opService, opServiceRemove:
		s.host = w.roles.manager(s.host)
		w.userService(ctx, s)
		return
	}

	w.unseen(s.host, containerName(s.host, s.slot))
	if s.op == opRun {
		w.run(ctx, s)
		return
	}

	name := containerName(s.host, s.slot)
	w.mu.Lock()
	k := w.expectation(name)
	was := expected{k.sure, k.exists, k.running, maps.Clone(k.nets)}
	k.sure = false
	w.mu.Unlock()

	method, path, body := "POST", "/containers/"+name+"/"+s.op, any(nil)
	switch s.op {
	case opRemove:
		method, path = "DELETE", "/containers/"+name+"?force=1"
	case opStop, opRestart:
		path += "?t=0"
	case opConnect, opDisconnect:
		path = "/networks/" + netName(s.net) + "/" + s.op
		body = map[string]any{"Container": name, "Force": true}
	}

	err := w.daemons[s.host].call(ctx, method, path, body, nil)
	definite := w.outcome(s, err)

	w.mu.Lock()
	defer w.mu.Unlock()
	*k = was.after(s, err, definite)
}

// after returns the expected state after a step. definite means that the step's outcome is known.
func (k expected) after(s step, err error, definite bool) expected {
	switch {
	case !definite:
		k.sure = false
	case s.op == opRemove:
		return expected{sure: k.sure || err == nil || codeOf(err) == http.StatusNotFound, nets: map[string]bool{}}
	case err != nil && s.op == opRestart && k.running: // as in docker, it may have stopped and failed to start
		k.sure = false
	case err != nil: // refused, so unchanged
	case s.op == opStop:
		k.running = false
	case s.op == opStart, s.op == opRestart:
		k.running = true
	case s.op == opConnect:
		k.nets[netName(s.net)] = true
	case s.op == opDisconnect:
		delete(k.nets, netName(s.net))
	}
	return k
}

// hasPolicy reports whether a slot's containers have a restart policy.
func hasPolicy(slot int) bool { return slot == 0 }

// run is rm, create and start.
func (w *world) run(ctx context.Context, s step) {
	name := containerName(s.host, s.slot)
	w.mu.Lock()
	k := w.expectation(name)
	was := expected{k.sure, k.exists, k.running, maps.Clone(k.nets)}
	k.sure = false
	w.mu.Unlock()

	policy := ""
	if hasPolicy(s.slot) {
		policy = "unless-stopped"
	}

	endpoint := map[string]any{}
	if s.asks() {
		endpoint["IPAMConfig"] = map[string]string{"IPv4Address": s.address()}
	}

	body := map[string]any{
		"Image": w.image, "Cmd": []string{"sleep", "3600"},
		"HostConfig":       map[string]any{"NetworkMode": netName(s.net), "RestartPolicy": map[string]any{"Name": policy}},
		"NetworkingConfig": map[string]any{"EndpointsConfig": map[string]any{netName(s.net): endpoint}},
	}

	d := w.daemons[s.host]
	err := d.call(ctx, "DELETE", "/containers/"+name+"?force=1", nil, nil)
	var definite bool
	if err != nil && codeOf(err) != http.StatusNotFound {
		definite = w.outcome(step{op: opRemove, host: s.host, slot: s.slot}, err)
	} else {
		was = expected{sure: true, nets: map[string]bool{}}
		err = d.call(ctx, "POST", "/containers/create?name="+url.QueryEscape(name), body, nil)
		definite = w.outcome(s, err)
	}

	created := err == nil
	if created {
		err = d.call(ctx, "POST", "/containers/"+name+"/start", nil, nil)
		definite = w.outcome(step{op: opStart, host: s.host, slot: s.slot}, err)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case !definite:
	case err == nil:
		*k = expected{sure: true, exists: true, running: true, nets: map[string]bool{netName(s.net): true}}
	case created:
		*k = expected{sure: true, exists: true, nets: map[string]bool{netName(s.net): true}}
	default:
		*k = was
	}
}

func (w *world) userNetwork(ctx context.Context, client int, s step) {
	name := netName(s.net)
	w.mu.Lock()
	had := w.mustExist[name]
	if s.op == opNetRemove {
		delete(w.mustExist, name)
	}
	w.mu.Unlock()

	done := w.history.begin(client, name, s.op)
	var err error
	if s.op == opNetCreate {
		body := map[string]any{"Name": name, "Driver": "overlay", "CheckDuplicate": true}
		if s.net == smallNetwork {
			body["IPAM"] = map[string]any{"Config": []map[string]string{{"Subnet": smallSubnet}}}
		}
		err = w.daemons[s.host].call(ctx, "POST", "/networks/create", body, nil)
	} else {
		err = w.daemons[s.host].call(ctx, "DELETE", "/networks/"+name, nil, nil)
	}

	definite := w.outcome(s, err)
	code := codeOf(err)
	a := netAnswer{ok: err == nil, unknown: !definite}
	a.inUse = s.op == opNetRemove && (code == http.StatusForbidden || code == http.StatusConflict)
	done(a)

	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case s.op == opNetCreate && err == nil:
		w.mustExist[name] = true
	case s.op == opNetRemove && a.inUse && had:
		w.mustExist[name] = true
	}
}
