package main

import (
	"errors"
	"strings"
)

// remoteExtra is how many milliseconds more an exec may take on another host than on this one.
const remoteExtra = 10

// remoteExec times `exec` in one replica on host2: typed there, sent from host1 by --node, and by `service exec`.
func (b *bench) remoteExec() (err error) {
	if err := b.cluster(); err != nil {
		return err
	}

	const service = "remote"
	_, err = cli(b.h1, "service", "create", "-q", "--name", service, "--init", "--constraint", "node.hostname==host2", "busybox", "sleep", "1d")
	if err != nil {
		return err
	}
	defer func() {
		_, removed := cli(b.h1, "service", "rm", service)
		err = errors.Join(err, removed)
	}()

	id := strings.TrimSpace(b.h2.MustMinictl("ps", "-q", "--filter", "name="+service+".1."))
	ways := []func() (call, error){
		func() (call, error) { return cli(b.h2, "exec", id, "true") },
		func() (call, error) { return cli(b.h1, "--node", "host2", "exec", id, "true") },
		func() (call, error) { return cli(b.h1, "service", "exec", service, "true") },
	}

	var took [3]sample
	for round := range b.n {
		for turn := range ways {
			i := (round + turn) % len(ways) // each goes first as often as the others
			c, err := ways[i]()
			if err != nil {
				return err
			}
			took[i] = append(took[i], ms(c.wall))
		}
	}

	for i, what := range []string{"`--node HOST exec CONTAINER true`", "`service exec SERVICE true`"} {
		local, remote := took[0], took[i+1]

		var extra sample
		for round := range remote {
			extra = append(extra, remote[round]-local[round])
		}
		b.table.add(versus(what+", from another host (beside it: `exec` on the container's own)", pair{remote, local}, 0))
		b.table.add(figure{what: "… more than `exec` in the same round", values: extra, format: "%.1f ms", target: remoteExtra})
	}
	return nil
}
