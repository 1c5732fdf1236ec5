package composefile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	rules "github.com/minictl/minictl/runtime/container"
)

func TestDevices(t *testing.T) {
	const gpu = "nvidia.com/gpu="
	available := []string{gpu + "0", gpu + "1", gpu + "1:0", gpu + "all"}
	reserve := func(device string) string {
		return "deploy: {resources: {reservations: {devices: [{" + device + "}]}}}"
	}

	for keys, want := range map[string]string{
		"gpus: all":                                                "all",
		"gpus: [{driver: nvidia, count: 2}]":                       "0 1",
		"gpus: [{driver: nvidia}]":                                 "all",
		"devices: [nvidia.com/gpu=0, 'nvidia.com/gpu=1:0']":        "0 1:0",
		"runtime: nvidia, environment: [NVIDIA_VISIBLE_DEVICES=1]": "1",
		"runtime: nvidia, gpus: [{count: 1}]":                      "0",

		reserve("capabilities: [gpu]"):                                              "all",
		reserve("driver: nvidia, device_ids: ['1'], capabilities: [compute]"):       "1",
		reserve("driver: cdi, device_ids: [nvidia.com/gpu=0], capabilities: [gpu]"): "0",
	} {
		s := serviceOf(t, mustTranslate(t, web(keys).write(t), afar), "web")
		options, err := api.RunOptionsOf(s.Spec.TaskTemplate)
		if err != nil {
			t.Fatal(err)
		}

		names, _ := rules.SelectDevices(options.HostConfig.DeviceRequests, available)
		if got := strings.ReplaceAll(strings.Join(names, " "), gpu, ""); got != want {
			t.Errorf("%s: the GPUs %q, want %q", keys, got, want)
		}
		wantText(t, keys, at(s, "T.Placement.Constraints"), "null")
		wantText(t, keys, string(updateorder.Obstacle(s.Spec)), "device")
	}

	for keys, want := range map[string]string{
		"devices: [dri]":                      `services.web.devices: invalid device "dri"`,
		"gpus: [{options: {a: b}}]":           "services.web.gpus: unexpected options",
		reserve("capabilities: [tpu]"):        "reservations.devices: could not select device driver",
		"gpus: all, volumes: ['./models:/m']": "web runs on host1",
	} {
		project := web(keys)
		project["models/a"] = "weights"
		app, err := translate(t, Options{Dir: project.write(t)}, afar)
		wantText(t, keys, fmt.Sprint(value(app).Notes, err), want)
	}
}
