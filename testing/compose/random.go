package compose

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// episodes are what a random scenario is made of. Where the manual lets the engines end in different states, an episode goes on
// until they are alike again. SERVICE is any service, CONTAINER is its first replica, and CHECKED is a service with a health check.
var episodes = []string{
	"up",
	"change SERVICE",
	"crash SERVICE",
	"finish SERVICE\nthen compose start SERVICE",
	"oom SERVICE",
	"crash-loop SERVICE",
	"fail-checks CHECKED\npass-checks CHECKED",
	"docker stop CONTAINER",
	"docker kill CONTAINER",
	"docker start CONTAINER",
	"docker restart CONTAINER",
	"docker pause CONTAINER\ndocker unpause CONTAINER",
	"docker rm -f CONTAINER\nthen up",
	"docker cp compose.yaml CONTAINER:/copied",
	"show docker exec CONTAINER cat /www/index.html",
	"docker update --cpu-shares 512 CONTAINER\ncrash SERVICE\nchange SERVICE",
	"docker network connect extra CONTAINER\ndocker restart CONTAINER\ndocker network disconnect extra CONTAINER",
	"compose stop SERVICE",
	"compose start SERVICE",
	"compose restart SERVICE",
	"compose scale worker=3\ncrash SERVICE\nup",
	"compose down\nup",
	"up\nrestart-daemon\nthen up",
	"up\nreboot\nthen up",
	"up\npower-cut\nthen up",
}

// randomScenario returns the text of a scenario with that many episodes.
func randomScenario(seed uint64, length int) string {
	random := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // the seed must fix the scenario
	targets := slices.DeleteFunc(slices.Clone(services), func(s service) bool { return s.name == peer })
	checked := slices.DeleteFunc(slices.Clone(services), func(s service) bool { return !s.hasCheck })

	var text strings.Builder
	text.WriteString("up\ndocker network create extra\n")
	for range length {
		target := pick(random, targets)
		replica := target.name + "-1"
		container := pick(random, []string{target.composeName(replica), "ID:" + replica})

		expand := strings.NewReplacer("SERVICE", target.name, "CONTAINER", container, "CHECKED", pick(random, checked).name)
		fmt.Fprintln(&text, expand.Replace(pick(random, episodes)))
	}
	return text.String()
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }
