package probe

import (
	"encoding/json"
	"fmt"
	"net"
	"time"
)

// Client gives orders to a probe that stays running, so that a measurement of milliseconds costs no start of a process.
type Client struct{ Socket string }

type order struct {
	Kind, Target string
	For          time.Duration
}

type result struct {
	Values []float64
	Error  string
}

// Measure returns the results of one measurement.
func (c Client) Measure(kind, target string, d time.Duration) ([]float64, error) {
	conn, err := net.Dial("unix", c.Socket)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	if err := conn.SetDeadline(time.Now().Add(d + time.Minute)); err != nil {
		return nil, err
	}
	if err := json.NewEncoder(conn).Encode(order{kind, target, d}); err != nil {
		return nil, err
	}

	var r result
	if err := json.NewDecoder(conn).Decode(&r); err != nil {
		r.Error = err.Error()
	}
	if r.Error != "" {
		return nil, fmt.Errorf("probe %s to %s: %s", kind, target, r.Error)
	}
	return r.Values, nil
}

// obey takes a [Client]'s orders, one at a time.
func obey(socket string) error {
	ln, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}

	for {
		conn, err := ln.Accept()
		if err != nil {
			return err
		}

		var o order
		var r result
		if err = json.NewDecoder(conn).Decode(&o); err == nil {
			r.Values, err = measure(o)
		}
		if err != nil {
			r = result{Error: err.Error()}
		}

		_ = json.NewEncoder(conn).Encode(r) // the client notices
		_ = conn.Close()
	}
}
