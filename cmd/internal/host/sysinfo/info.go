package sysinfo

import (
	"cmp"
	"context"
	"net/netip"
	"net/url"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/system"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/oci"
)

// Version returns the server's half of docker version.
func (sys *System) Version(ctx context.Context) (system.VersionResponse, error) {
	commit, built := built()
	v := system.VersionResponse{
		Platform: system.PlatformInfo{Name: "minictl"}, Version: sys.cfg.Version, APIVersion: compat.MaxVersion, MinAPIVersion: compat.MinVersion,
		Os: runtime.GOOS, Arch: runtime.GOARCH, GoVersion: runtime.Version(), KernelVersion: kernelVersion(),
		GitCommit: commit, BuildTime: built,
		Components: []system.ComponentVersion{
			{Name: "Engine", Version: sys.cfg.Version, Details: map[string]string{
				"ApiVersion": compat.MaxVersion, "MinAPIVersion": compat.MinVersion, "Os": runtime.GOOS, "Arch": runtime.GOARCH,
				"GoVersion": runtime.Version(), "KernelVersion": kernelVersion(), "Experimental": "false",
				"GitCommit": commit, "BuildTime": built,
			}},
		},
	}

	if sys.cfg.Witness {
		return v, nil
	}

	v.Components = append(v.Components, system.ComponentVersion{Name: "containerd", Version: sys.cfg.Runtime.Version()})
	if o := sys.cfg.OCI.DefaultRuntime(sys.cfg.Runtime.OCIRuntimes(ctx)); o.Version != "" {
		v.Components = append(v.Components, system.ComponentVersion{Name: o.Name, Version: o.Version})
	}
	return v, nil
}

// built returns the commit that this program was built from and its time (RFC 3339), if the build recorded them.
func built() (commit, at string) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", ""
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.time":
			at = s.Value
		}
	}
	return commit, at
}

// securityOptions lists the protections that containers get by default.
func securityOptions(h oci.Host) []string {
	out := []string{"name=seccomp,profile=builtin"}
	if h.AppArmor != "" {
		out = []string{"name=apparmor", out[0]}
	}
	if h.CgroupV2 {
		out = append(out, "name=cgroupns")
	}
	return out
}

// Info implements docker info. Its warnings begin with notices, which are no problems, and end with the findings, because Docker's
// clients show only warnings.
func (sys *System) Info(ctx context.Context, findings []api.Finding) (system.Info, error) {
	i, err := sys.describe(ctx)
	if err != nil {
		return i, err
	}

	warnings := sys.warnings(ctx)
	if sys.cfg.Witness {
		i.Warnings = warningTexts(warnings, findings)
		return i, nil
	}

	warnings = slices.Concat(warnings, api.HostWarningsOf(sys.cfg.ProxyWarnings()), api.HostWarningsOf(sys.cfg.Networks.Plugins.PluginWarnings(ctx)))
	i.Warnings = warningTexts(warnings, findings)
	sys.addDevices(&i)
	for _, w := range slices.Backward(oci.MissingControllers(sys.cfg.Host)) {
		i.Warnings = slices.Insert(i.Warnings, 0, "WARNING: "+w)
	}
	advice := map[string]string{"runc": api.ReplaceRunc, "crun": api.ReplaceCrun}
	for _, o := range sys.cfg.OCI.RuntimesInUse(ctx) {
		if w := o.Warning(); w != "" {
			i.Warnings = slices.Insert(i.Warnings, 0, "WARNING: "+w+". "+advice[o.Name])
		}
	}
	if t := sys.cfg.Cluster.Self().Tunnel; t.Userspace && t.Encrypted {
		i.Warnings = slices.Insert(i.Warnings, 0, "WARNING: this host's kernel lacks WireGuard, so wireguard-go encrypts its containers' "+
			"traffic, which is several times slower; Linux has WireGuard since 5.6")
	}
	if repaired := sys.cfg.Repairer.Summary(); repaired != "" {
		i.Warnings = slices.Insert(i.Warnings, 0, "WARNING: "+repaired)
	}
	return i, nil
}

// addDevices lists the CDI devices, with a notice for each file that cannot be used.
func (sys *System) addDevices(i *system.Info) {
	names, problems := sys.cfg.Devices.List()
	for _, name := range names {
		i.DiscoveredDevices = append(i.DiscoveredDevices, system.DeviceInfo{Source: container.DriverCDI, ID: name})
	}
	for _, p := range slices.Backward(problems) {
		i.Warnings = slices.Insert(i.Warnings, 0, "WARNING: CDI: "+p)
	}
}

// pluginGlance is how long Problems waits for plugins. One that hangs must not cost the cluster's status this host's whole report.
const pluginGlance = 100 * time.Millisecond

// Problems returns the warnings of Info without the notices, and without the proxy's.
func (sys *System) Problems(ctx context.Context) ([]api.HostWarning, error) {
	warnings := sys.warnings(ctx)
	if sys.cfg.Witness {
		return warnings, nil
	}
	if _, err := sys.cfg.Images.Images(ctx); err != nil { // a host whose containerd does not answer must not pass for healthy
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, pluginGlance)
	defer cancel()
	return append(warnings, api.HostWarningsOf(sys.cfg.Networks.Plugins.PluginWarnings(ctx))...), nil
}

// warnings returns those that need no answer from a plugin or the proxy.
func (sys *System) warnings(ctx context.Context) []api.HostWarning {
	cfg := &sys.cfg
	if cfg.Witness {
		return []api.HostWarning{{Text: cfg.Members.WitnessNotice()}}
	}
	return slices.Concat(
		cfg.Repairer.Warnings(),
		api.HostWarningsOf(slices.Concat(cfg.Ingress.Warnings(), cfg.Networks.Plugins.PendingWarnings(), cfg.Volumes.Warnings())),
		cfg.Networks.Routes.OverlapWarnings(ctx),
		api.HostWarningsOf(cfg.Members.Warnings(ctx)),
	)
}

// warningTexts returns the warnings, and then the problems among the findings. It tells of each fault once.
func warningTexts(warnings []api.HostWarning, findings []api.Finding) (texts []string) {
	for _, f := range findings {
		if f.IsProblem() && !slices.ContainsFunc(warnings, func(w api.HostWarning) bool { return w.IsSameFault(f) }) {
			warnings = append(warnings, api.HostWarning{Text: "WARNING: " + f.String(), Cure: f.Cure})
		}
	}
	for _, w := range warnings {
		texts = append(texts, w.Text)
	}
	return texts
}

func (sys *System) describe(ctx context.Context) (system.Info, error) {
	cfg := &sys.cfg
	i := system.Info{
		ID:              cfg.ID,
		Name:            cfg.NodeName,
		ServerVersion:   cfg.Version,
		DockerRootDir:   cfg.Root,
		NFd:             openFiles(),
		NGoroutines:     runtime.NumGoroutine(),
		SystemTime:      time.Now().Format(time.RFC3339Nano),
		KernelVersion:   kernelVersion(),
		OSType:          runtime.GOOS,
		OperatingSystem: operatingSystem(),
		Architecture:    machine(),
		NCPU:            runtime.NumCPU(),
		MemTotal:        engine.MemoryTotal(),
		Swarm:           cfg.Members.SwarmInfo(ctx),
	}
	if cfg.Witness {
		return i, nil
	}

	images, err := cfg.Images.Images(ctx)
	if err != nil {
		return system.Info{}, err
	}
	i.Images = len(images)
	drivers := cfg.Networks.Reader.DriverTypes(ctx)
	i.Plugins = system.PluginsInfo{Volume: []string{"local"}, Network: drivers, Log: container.LogDrivers()}

	addKernel(&i, cfg.Host)
	sys.addSettings(&i)
	fastPath := "off"
	if cfg.IsFastPathOn(ctx) {
		fastPath = "on"
	}
	i.SystemStatus = [][2]string{{"Overlay Fast Path", fastPath}}
	sys.addRuntime(ctx, &i)
	sys.countContainers(&i)
	return i, nil
}

// openFiles counts the daemon's file descriptors.
func openFiles() int {
	open, _ := os.ReadDir("/proc/self/fd") // 0 says "unknown"
	return len(open)
}

// addKernel fills in which limits and protections the kernel offers.
func addKernel(i *system.Info, h oci.Host) {
	i.CgroupDriver, i.CgroupVersion = "cgroupfs", "1"
	if h.CgroupV2 {
		i.CgroupVersion = "2"
	}

	i.MemoryLimit = h.Supports(oci.FlagMemory)
	i.SwapLimit = h.Supports(oci.FlagMemorySwap)
	i.OomKillDisable = h.Supports(oci.FlagOomKillDisable)
	i.PidsLimit = h.Supports(oci.FlagPidsLimit)
	i.CPUCfsPeriod = h.Supports(oci.FlagCPUs)
	i.CPUCfsQuota = h.Supports(oci.FlagCPUs)
	i.CPUShares = h.Supports(oci.FlagCPUShares)
	i.CPUSet = h.Supports(oci.FlagCpuset)

	i.SecurityOptions = securityOptions(h)
	i.IPv4Forwarding, i.FirewallBackend = true, &system.FirewallInfo{Driver: "nftables"}
}

func (sys *System) addSettings(i *system.Info) {
	live := sys.cfg.Live()
	i.Debug, i.Labels = live.Debug, append([]string{}, live.Labels...)
	i.IndexServerAddress, i.RegistryConfig = "https://index.docker.io/v1/", registryConfig(live.Registries)
	i.HTTPProxy, i.HTTPSProxy, i.NoProxy = proxy("HTTP_PROXY"), proxy("HTTPS_PROXY"), proxy("NO_PROXY")
	i.LoggingDriver, i.LiveRestoreEnabled, i.CDISpecDirs = sys.cfg.LogDriver, true, sys.cfg.Devices.Dirs()
}

// addRuntime fills in containerd and the OCI runtimes. Docker has commits where this has versions; clients show either.
func (sys *System) addRuntime(ctx context.Context, i *system.Info) {
	rt := sys.cfg.Runtime
	i.Driver, i.DriverStatus = rt.Snapshotter(), [][2]string{{"driver-type", "io.containerd.snapshotter.v1"}}
	i.InitBinary, i.InitCommit.ID, i.ContainerdCommit.ID = "minictl-init", sys.cfg.Version, rt.Version()

	installed := rt.OCIRuntimes(ctx)
	usual := sys.cfg.OCI.DefaultRuntime(installed)
	i.DefaultRuntime, i.RuncCommit.ID = usual.Name, usual.Version // docker's client calls it runc's, whichever it is

	i.Runtimes = map[string]system.RuntimeWithStatus{}
	for _, o := range installed {
		i.Runtimes[o.Name] = system.RuntimeWithStatus{Runtime: system.Runtime{Path: o.Path}}
	}
}

// UnsafeRunc returns runc if it is in use and a container could break out of it, or else the zero value. Only Info reports lesser flaws.
func (sys *System) UnsafeRunc(ctx context.Context) ctrd.OCIRuntime {
	for _, o := range sys.cfg.OCI.RuntimesInUse(ctx) {
		if o.Name == "runc" && o.AllowsBreakout() {
			return o
		}
	}
	return ctrd.OCIRuntime{}
}

func (sys *System) countContainers(i *system.Info) {
	for _, c := range sys.cfg.Containers.All() {
		i.Containers++
		switch st := c.Status(); {
		case st.State == mobycontainer.StatePaused:
			i.ContainersPaused++
		case st.Running():
			i.ContainersRunning++
		default:
			i.ContainersStopped++
		}
	}
}

// proxy returns a proxy variable of the environment without its credentials.
func proxy(name string) string {
	value := cmp.Or(os.Getenv(name), os.Getenv(strings.ToLower(name)))
	if u, err := url.Parse(value); err == nil && u.User != nil {
		u.User = url.UserPassword("xxxxx", "xxxxx") // docker's
		return u.String()
	}
	return value
}

// registryConfig returns the registry settings in docker info's form.
func registryConfig(r image.Registries) *registry.ServiceConfig {
	mirrors := append([]string{}, r.Mirrors...) // never null, as docker shows it
	s := &registry.ServiceConfig{
		InsecureRegistryCIDRs: []netip.Prefix{netip.MustParsePrefix("::1/128"), netip.MustParsePrefix("127.0.0.0/8")},
		IndexConfigs:          map[string]*registry.IndexInfo{"docker.io": {Name: "docker.io", Mirrors: mirrors, Secure: true, Official: true}},
		Mirrors:               mirrors,
	}
	for _, e := range r.Insecure {
		if network, err := netip.ParsePrefix(e); err == nil {
			s.InsecureRegistryCIDRs = append(s.InsecureRegistryCIDRs, network)
			continue
		}
		s.IndexConfigs[e] = &registry.IndexInfo{Name: e, Mirrors: []string{}}
	}
	return s
}
