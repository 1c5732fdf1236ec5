package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints for off-site backups.
var (
	BackupStatus = api.Endpoint[api.None, api.BackupStatus]{
		Method:  http.MethodGet,
		Path:    "/backups/setting",
		Summary: "Return the setting of off-site backups without its credentials, and how they have gone.",
		Access:  api.ManagersOnly,
	}
	BackupConfigure = api.StreamEndpoint[api.BackupSpec]{
		Method:      http.MethodPost,
		Path:        BackupStatus.Path,
		Summary:     "Set up or change off-site backups, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}
	BackupDisable = api.Endpoint[api.None, api.None]{
		Method:  http.MethodDelete,
		Path:    BackupStatus.Path,
		Summary: "End off-site backups. The repository stays as it is.",
		Access:  api.ManagersOnly,
		Status:  http.StatusNoContent,
	}
	BackupContents = api.Endpoint[api.None, api.BackupContents]{
		Method:  http.MethodGet,
		Path:    "/backups/contents",
		Summary: "Measure the volumes and images that a backup would have.",
		Access:  api.ManagersOnly,
	}
	BackupList = api.Endpoint[api.None, []api.Backup]{
		Method:  http.MethodGet,
		Path:    "/backups",
		Summary: "List the backups in the repository, the newest first.",
		Access:  api.ManagersOnly,
	}
	BackupCreate = api.StreamEndpoint[api.None]{
		Method:      http.MethodPost,
		Path:        "/backups/create",
		Summary:     "Take a backup, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}
	BackupRemove = api.StreamEndpoint[api.BackupRemoveRequest]{
		Method:      http.MethodPost,
		Path:        "/backups/remove",
		Summary:     "Remove backups from the repository, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}
	BackupCheck = api.StreamEndpoint[api.BackupCheckRequest]{
		Method:      http.MethodPost,
		Path:        "/backups/check",
		Summary:     "Read the repository back, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}
	BackupRestorePlan = api.Endpoint[api.BackupRestoreRequest, api.BackupRestorePlan]{
		Method:  http.MethodPost,
		Path:    "/backups/restore/plan",
		Summary: "Describe what a restore from a backup would do.",
		Access:  api.ManagersOnly,
	}
	BackupRestore = api.StreamEndpoint[api.BackupRestoreRequest]{
		Method:      http.MethodPost,
		Path:        "/backups/restore",
		Summary:     "Restore a volume or everything from a backup, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}
)
