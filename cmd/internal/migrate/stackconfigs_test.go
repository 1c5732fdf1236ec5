package migrate

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestStackConfigsOf2bbf4e8(t *testing.T) {
	records := map[string]string{"stack/newer": `{"Name":"newer"}`}
	addConfig := func(name, labels, data string) {
		records["config/"+name] = fmt.Sprintf(`{"id":%q,"created":"2026-01-02T03:04:05Z","spec":{"Name":%[1]q,"Labels":{%s}}}`, name, labels)
		records["config-data/"+name] = data
	}
	addRelease := func(stack string, number int, state, data string) {
		addConfig(fmt.Sprint(stack, ".release.", number), fmt.Sprintf(`"com.docker.stack.namespace":%q,"io.minictl.deploy":"release",`+
			`"io.minictl.deploy.release":"%d","io.minictl.deploy.state":%q`, stack, number, state), data)
	}

	release := gzippedJSON(`{"format":1,"home":"host2","folder":"/srv/shop","services":[{"spec":{"Name":"shop_web","TaskTemplate":` +
		`{"ContainerSpec":{"Image":"app:1"}}},"dependsOn":[{"Service":"shop_db","Condition":"service_healthy","Required":true}]}]}`)
	addRelease("shop", 6, "done", gzippedJSON(`{"services":[{"spec":{"Name":1,"TaskTemplate":{"ContainerSpec":{}}}}]}`))
	addRelease("shop", 7, "done", gzippedJSON(`{"services":[{"spec":{"TaskTemplate":{"ContainerSpec":{"Secrets":[null]}}}}]}`))
	addRelease("shop", 8, "done", release[:40])
	addRelease("shop", 9, "done", release)
	addRelease("shop", 10, "deploying", release)
	addRelease("newer", 1, "done", release)
	addConfig("shop.home", `"io.minictl.deploy":"home","io.minictl.deploy.home":"host1"`, "x")
	addConfig("gone.home", `"io.minictl.deploy":"home","io.minictl.deploy.home":"host3","io.minictl.deploy.folder":"/srv/gone"`, "x")
	addConfig("first.lock", `"com.docker.stack.namespace":"first","io.minictl.deploy":"lock"`, "x")
	addConfig("shop_conf", `"com.docker.stack.namespace":"shop","io.minictl.deploy":"file"`, "x")

	got, notes := migrateRecords(t, convertStackConfigs, records)
	keys := strings.Join(slices.Sorted(maps.Keys(got)), " ")
	if keys != "config-data/shop_conf config/shop_conf stack-release/shop/9 stack/gone stack/newer stack/shop" ||
		got["stack/newer"] != records["stack/newer"] {
		t.Errorf("the keys are %s", keys)
	}
	if !strings.Contains(notes, "Release 8 of stack shop is damaged") || strings.Count(notes, "\n") != 4 {
		t.Errorf("the notes are %s", notes)
	}

	var shop, gone api.Stack
	_ = json.Unmarshal([]byte(got["stack/shop"]), &shop)
	_ = json.Unmarshal([]byte(got["stack/gone"]), &gone)
	if !shop.Equal(api.StackSite{Home: "host2", Folder: "/srv/shop", WritesHostPaths: true}) ||
		!gone.Equal(api.StackSite{Home: "host3", Folder: "/srv/gone", WritesHostPaths: true}) {
		t.Errorf("the sites are %+v and %+v", shop.StackSite, gone.StackSite)
	}
	var history string
	for _, entry := range shop.Releases {
		history += fmt.Sprintf("%d %s %d, ", entry.Number, entry.State, entry.Time.Year())
	}
	if history != "6 failed 2026, 7 failed 2026, 8 failed 2026, 9 deployed 2026, 10 superseded 2026, " {
		t.Errorf("the history is %s", history)
	}

	kept, err := object.Unpack[object.Release]([]byte(got["stack-release/shop/9"]))
	if err != nil || kept.Stack != "shop" || kept.Number != 9 || kept.Service("shop_web").DependsOn[0].Condition != api.ConditionHealthy {
		t.Errorf("the release is %+v (%v)", kept, err)
	}
}
