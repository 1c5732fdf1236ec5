package networks

import (
	"strconv"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/sandbox"
	"github.com/minictl/minictl/runtime/wait"
)

// Docker's options for the unsolicited ARP and neighbour advertisements that announce a new endpoint's addresses.
const (
	optionAdvertiseCount = "com.docker.network.advertise_addr_nmsgs"
	optionAdvertiseEvery = "com.docker.network.advertise_addr_ms"
)

// advertising holds a network's advertisement options: the number of messages, and the milliseconds between them.
type advertising struct {
	asked     bool // an option is set; otherwise the kernel sends the advertisements, which is cheaper
	count, ms int
}

// parseAdvertising reads the options, with docker's limits and defaults.
func parseAdvertising(options map[string]string) (advertising, error) {
	a := advertising{count: 3, ms: 1000}
	for _, o := range []struct {
		key, kind   string
		to          *int
		least, most int
	}{{optionAdvertiseCount, "an integer", &a.count, 0, 3}, {optionAdvertiseEvery, "integer milliseconds", &a.ms, 100, 2000}} {
		text, ok := options[o.key]
		if !ok {
			continue
		}
		v, err := strconv.Atoi(text)
		if err != nil {
			return advertising{}, apierror.Invalid("value for option %s %q must be %s", o.key, text, o.kind)
		}
		if v < o.least || v > o.most {
			return advertising{}, apierror.Invalid("%s must be in the range %d to %d", o.key, o.least, o.most)
		}
		*o.to, a.asked = v, true
	}
	return a, nil
}

// advertise announces a new endpoint's addresses to its neighbours, in the background.
func (as *Attachments) advertise(a advertising, e netdriver.Endpoint, sb netdriver.Sandbox) {
	as.background.Go(func() {
		for i := range a.count {
			if i > 0 && !wait.Sleep(as.background.Context(), time.Duration(a.ms)*time.Millisecond) {
				return
			}
			if err := sandbox.Advertise(sb, e); err != nil { // the endpoint may have been removed already
				as.log.Debug("advertise an endpoint's addresses", "endpoint", string(e.ID), "err", err)
			}
		}
	})
}
