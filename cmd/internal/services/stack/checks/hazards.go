package checks

import (
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
)

// Hazard is something that a change would undo or endanger. It refuses the change until the user confirms: see confirm.go.
type Hazard struct {
	Text  string // it holds no value of a variable
	Stack string // the name that confirms it
}

// HazardsTo returns hazards that concern one stack.
func HazardsTo(stack string, texts []string) (hazards []Hazard) {
	for _, text := range texts {
		hazards = append(hazards, Hazard{Text: text, Stack: stack})
	}
	return hazards
}

// TextsOf returns the hazards' messages.
func TextsOf(hazards []Hazard) (texts []string) {
	for _, h := range hazards {
		texts = append(texts, h.Text)
	}
	return texts
}

// FindHazards compares a deployment's release with what runs, and with the earlier releases.
func FindHazards(d *planning.Deployment) []Hazard {
	texts := LiftedRestrictions(planning.SpecsOf(d.State.RunningRelease()), planning.SpecsOf(d.Target.Release), d.State.Services)
	for _, service := range d.Target.ToApply.Services {
		if running := d.State.Service(service.Spec.Name); running != nil {
			texts = append(texts, LostSecrets(running.Spec, service.Spec)...)
			texts = append(texts, RevivedSecrets(d.History, running.Spec, service.Spec)...)
			texts = append(texts, ChangedDatabasePasswords(running.Spec, service.Spec)...)
		}
	}
	return HazardsTo(d.State.Name, texts)
}

// PrunedServices describes the services that a deployment removes.
func PrunedServices(d *planning.Deployment) (texts []string) {
	for _, name := range d.Target.ToRemove {
		if service := d.State.Service(name); service != nil && d.State.Stored[service.ID].PreStartOf == "" {
			texts = append(texts, "service "+name+" would be removed")
		}
	}
	return texts
}

// LostCopies describes the changes of schedules after which a volume of the services keeps fewer copies.
func LostCopies(existing planning.ScheduleTable, changes []api.ScheduleChange, services []swarm.ServiceSpec) (texts []string) {
	for _, change := range changes {
		isInUse := slices.ContainsFunc(services, func(spec swarm.ServiceSpec) bool {
			return slices.Contains(planning.WrittenVolumes(spec), change.Volume)
		})
		if isInUse && api.KeepsFewerCopies(change.Keep, existing[change.Volume].Keep) {
			texts = append(texts, "volume "+change.Volume+" would keep fewer copies")
		}
	}
	return texts
}

// DroppedRoutes describes the routes that some services lose. A route that passes to another of the services is not lost.
func DroppedRoutes(before, after []swarm.ServiceSpec) (texts []string) {
	old, remaining := routing.SitesOf(before...), routing.SitesOf(after...)
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if _, remains := remaining[name]; !remains {
			texts = append(texts, "the route "+old[name].URL()+" is dropped")
		}
	}
	return texts
}

// LiftedRestrictions describes the URLs that lose their password or their list of addresses when some services change, or whose
// pages can newly be reached without those. all are the cluster's services, whose routes inherit from each other.
func LiftedRestrictions(before, after []swarm.ServiceSpec, all []swarm.Service) []string {
	changed := slices.Concat(before, after)
	var others []swarm.ServiceSpec
	for _, service := range all {
		if !slices.ContainsFunc(changed, func(spec swarm.ServiceSpec) bool { return spec.Name == service.Spec.Name }) {
			others = append(others, service.Spec)
		}
	}
	before, after = slices.Concat(before, others), slices.Concat(after, others)
	return append(routing.Lifted(before, after), routing.NewBypasses(before, after)...)
}

// credentialsOf returns a service's secrets, and the variables that look like secrets, by the names that a plan gives them. A secret's
// value is its name in the cluster, which a deploy changes together with its content.
func credentialsOf(spec swarm.ServiceSpec) map[string]string {
	credentials := map[string]string{}
	for name, value := range planning.EnvironmentOf(spec) {
		if value != "" && api.LooksSecret(name, value) {
			credentials[name] = value
		}
	}
	for _, ref := range spec.TaskTemplate.ContainerSpec.Secrets {
		if ref.File != nil {
			credentials["secret "+ref.File.Name] = ref.SecretName
		}
	}
	for _, route := range routing.Of(spec) {
		if route.Auth != "" {
			credentials["password of "+route.URL()] = route.Auth
		}
	}
	return credentials
}

// LostSecrets describes the variables of a service that look like secrets, and that become empty or go without a replacement.
func LostSecrets(running, wanted swarm.ServiceSpec) (texts []string) {
	present, next := planning.EnvironmentOf(running), planning.EnvironmentOf(wanted)
	for _, name := range slices.Sorted(maps.Keys(present)) {
		isKept := next[name] != "" || next[name+"_FILE"] != ""
		if present[name] != "" && !isKept && api.LooksSecret(name, present[name]) {
			texts = append(texts, fmt.Sprintf("%s loses its %s", wanted.Name, name))
		}
	}
	return texts
}

// RevivedSecrets describes the credentials of a service that return to a value which a newer one has replaced.
func RevivedSecrets(h *records.History, running, wanted swarm.ServiceSpec) (texts []string) {
	present, next := credentialsOf(running), credentialsOf(wanted)
	var firstReleases map[credential]int
	for _, name := range slices.Sorted(maps.Keys(next)) {
		if present[name] == "" || present[name] == next[name] {
			continue
		}
		if firstReleases == nil {
			firstReleases = firstReleasesOfCredentials(h, wanted.Name)
		}

		// Only the order of their first releases tells which value is the old one. A rollback may have made that the present one.
		nextSince := firstReleases[credential{name, next[name]}]
		presentSince := firstReleases[credential{name, present[name]}]
		if nextSince != 0 && (presentSince == 0 || nextSince < presentSince) {
			texts = append(texts, fmt.Sprintf("%s gets back the %s of release %d, which was replaced since", wanted.Name, name, nextSince))
		}
	}
	return texts
}

// credential is an entry of credentialsOf.
type credential struct{ name, value string }

// firstReleasesOfCredentials returns the number of the oldest kept release in which a service had each credential.
func firstReleasesOfCredentials(h *records.History, service string) map[credential]int {
	first := map[credential]int{}
	for _, release := range slices.Backward(h.Releases) {
		if recorded := h.Specs[release.Number].Service(service); recorded != nil {
			for name, value := range credentialsOf(recorded.Spec) {
				first[credential{name, value}] = release.Number
			}
		}
	}
	return first
}

// initialPasswords has the variables that the usual images read only while they create their database, each with the data's path.
var initialPasswords = map[string]string{
	"POSTGRES_PASSWORD":          "/var/lib/postgresql/data",
	"MYSQL_ROOT_PASSWORD":        "/var/lib/mysql",
	"MYSQL_PASSWORD":             "/var/lib/mysql",
	"MARIADB_ROOT_PASSWORD":      "/var/lib/mysql",
	"MARIADB_PASSWORD":           "/var/lib/mysql",
	"MONGO_INITDB_ROOT_PASSWORD": "/data/db",
	"MSSQL_SA_PASSWORD":          "/var/opt/mssql/data",
	"RABBITMQ_DEFAULT_PASS":      "/var/lib/rabbitmq",
}

// ChangedDatabasePasswords describes the initialPasswords that change although the database keeps its data.
func ChangedDatabasePasswords(running, wanted swarm.ServiceSpec) (texts []string) {
	customPath := planning.EnvironmentOf(wanted)["PGDATA"]
	for _, name := range slices.Sorted(maps.Keys(initialPasswords)) {
		dataPath := initialPasswords[name]
		if customPath != "" && name == "POSTGRES_PASSWORD" {
			dataPath = customPath
		}
		before := storage.MountTable(running.TaskTemplate.ContainerSpec.Mounts).PlaceOf(dataPath)
		after := storage.MountTable(wanted.TaskTemplate.ContainerSpec.Mounts).PlaceOf(dataPath)
		if keepsData := after.IsPersistent() && after.HasSameFiles(before); !keepsData {
			continue
		}

		// A password that moves between a variable and a secret cannot be compared.
		oldValue, oldSecret := passwordOf(running, name)
		newValue, newSecret := passwordOf(wanted, name)
		valueChanges := oldValue != "" && newValue != oldValue && newSecret == ""
		secretChanges := oldSecret != "" && newSecret != "" && newSecret != oldSecret
		if valueChanges || secretChanges {
			texts = append(texts, fmt.Sprintf("%s of %s changes, but the database in %s keeps its password until you change it there too",
				name, wanted.Name, after))
		}
	}
	return texts
}

// passwordOf returns a variable's value, and the name of the secret that its variant with _FILE points to.
func passwordOf(spec swarm.ServiceSpec, name string) (value, secret string) {
	environment := planning.EnvironmentOf(spec)
	return environment[name], credentialsOf(spec)["secret "+environment[name+"_FILE"]]
}
