package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	authentication "k8s.io/api/authentication/v1"
	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// claim provisions a volume for a new claim, which the controllers then bind.
func (a *agent) claim(c *core.PersistentVolumeClaim) {
	if c.Spec.VolumeName != "" || c.Status.Phase == core.ClaimBound {
		return
	}
	name := "volume-" + string(c.UID)
	path := filepath.Join(a.dir, name)
	_, err := a.client.CoreV1().PersistentVolumes().Create(a.ctx, &core.PersistentVolume{
		ObjectMeta: meta.ObjectMeta{Name: name},
		Spec: core.PersistentVolumeSpec{
			Capacity: c.Spec.Resources.Requests, AccessModes: c.Spec.AccessModes,
			ClaimRef: &core.ObjectReference{
				Kind: "PersistentVolumeClaim", Namespace: c.Namespace, Name: c.Name, UID: c.UID,
			},
			PersistentVolumeSource: core.PersistentVolumeSource{
				HostPath: &core.HostPathVolumeSource{Path: path},
			},
		},
	}, meta.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return
	}
	if err = errors.Join(err, os.Mkdir(path, 0o755)); err != nil && a.ctx.Err() == nil {
		a.t.Errorf("provision a volume for %s: %v", c.Name, err)
	}
}

// volumes returns the directories of a pod's volumes.
func (a *agent) volumes(ctx context.Context, pod *core.Pod) (map[string]string, error) {
	out := make(map[string]string)
	for _, v := range pod.Spec.Volumes {
		dir, err := a.volume(ctx, pod, v)
		if err != nil {
			return nil, fmt.Errorf("the volume %s: %w", v.Name, err)
		}
		out[v.Name] = dir
	}
	return out, nil
}

func (a *agent) volume(ctx context.Context, pod *core.Pod, v core.Volume) (string, error) {
	if claim := v.PersistentVolumeClaim; claim != nil {
		c, err := a.client.CoreV1().PersistentVolumeClaims(pod.Namespace).Get(ctx, claim.ClaimName,
			meta.GetOptions{})
		if err != nil {
			return "", err
		}
		volume, err := a.client.CoreV1().PersistentVolumes().Get(ctx, c.Spec.VolumeName,
			meta.GetOptions{})
		if err != nil {
			return "", err
		}
		return volume.Spec.HostPath.Path, nil
	}
	dir := filepath.Join(a.dir, "volumes", string(pod.UID), v.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil || v.EmptyDir != nil {
		return dir, err
	}
	var from []core.VolumeProjection
	switch {
	case v.Projected != nil:
		from = v.Projected.Sources
	case v.ConfigMap != nil:
		from = []core.VolumeProjection{{ConfigMap: &core.ConfigMapProjection{
			LocalObjectReference: v.ConfigMap.LocalObjectReference, Items: v.ConfigMap.Items,
		}}}
	case v.Secret != nil:
		from = []core.VolumeProjection{{Secret: &core.SecretProjection{
			LocalObjectReference: core.LocalObjectReference{Name: v.Secret.SecretName},
			Items:                v.Secret.Items,
		}}}
	default:
		return "", errors.New("unsupported volume type")
	}
	for _, source := range from {
		files, err := a.files(ctx, pod, source)
		if err != nil {
			return "", err
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
				return "", err
			}
		}
	}
	return dir, nil
}

// files returns the files that one projection adds to a volume.
func (a *agent) files(
	ctx context.Context, pod *core.Pod, from core.VolumeProjection,
) (map[string][]byte, error) {
	out := make(map[string][]byte)
	switch {
	case from.ServiceAccountToken != nil:
		token, err := a.token(ctx, pod, from.ServiceAccountToken)
		out[from.ServiceAccountToken.Path] = []byte(token)
		return out, err
	case from.DownwardAPI != nil:
		for _, item := range from.DownwardAPI.Items {
			if item.FieldRef == nil || item.FieldRef.FieldPath != "metadata.namespace" {
				return nil, fmt.Errorf("%s: only metadata.namespace is supported", item.Path)
			}
			out[item.Path] = []byte(pod.Namespace)
		}
		return out, nil
	case from.ConfigMap != nil:
		c, err := a.client.CoreV1().ConfigMaps(pod.Namespace).Get(ctx, from.ConfigMap.Name,
			meta.GetOptions{})
		if err != nil {
			return nil, err
		}
		for key, text := range c.Data {
			out[key] = []byte(text)
		}
		return chosen(out, from.ConfigMap.Items)
	case from.Secret != nil:
		s, err := a.client.CoreV1().Secrets(pod.Namespace).Get(ctx, from.Secret.Name,
			meta.GetOptions{})
		if err != nil {
			return nil, err
		}
		return chosen(s.Data, from.Secret.Items)
	}
	return nil, errors.New("unsupported projection source")
}

// resolveSecrets replaces secretKeyRef variables with their values.
func (a *agent) resolveSecrets(ctx context.Context, pod *core.Pod,
	containers []core.Container) error {
	for _, c := range containers {
		for i, v := range c.Env {
			if v.ValueFrom == nil || v.ValueFrom.SecretKeyRef == nil {
				continue
			}
			from := v.ValueFrom.SecretKeyRef
			found, err := a.files(ctx, pod, core.VolumeProjection{Secret: &core.SecretProjection{
				LocalObjectReference: from.LocalObjectReference,
				Items:                []core.KeyToPath{{Key: from.Key, Path: v.Name}},
			}})
			if err != nil {
				return fmt.Errorf("the variable %s: %w", v.Name, err)
			}
			value := strings.ReplaceAll(string(found[v.Name]), "$", "$$") // prevent variable expansion
			c.Env[i] = core.EnvVar{Name: v.Name, Value: value}
		}
	}
	return nil
}

// chosen maps the selected keys to their paths. Without items, it returns all keys.
func chosen(data map[string][]byte, items []core.KeyToPath) (map[string][]byte, error) {
	if len(items) == 0 {
		return data, nil
	}
	out := make(map[string][]byte)
	for _, i := range items {
		text, found := data[i.Key]
		if !found {
			return nil, fmt.Errorf("key %s not found", i.Key)
		}
		out[i.Path] = text
	}
	return out, nil
}

// token requests a service account token that is bound to the pod.
func (a *agent) token(
	ctx context.Context, pod *core.Pod, want *core.ServiceAccountTokenProjection,
) (string, error) {
	spec := authentication.TokenRequestSpec{
		ExpirationSeconds: want.ExpirationSeconds,
		BoundObjectRef: &authentication.BoundObjectReference{
			Kind: "Pod", APIVersion: "v1", Name: pod.Name, UID: pod.UID,
		},
	}
	if want.Audience != "" {
		spec.Audiences = []string{want.Audience}
	}
	made, err := a.client.CoreV1().ServiceAccounts(pod.Namespace).CreateToken(ctx,
		pod.Spec.ServiceAccountName, &authentication.TokenRequest{Spec: spec}, meta.CreateOptions{})
	if err != nil {
		return "", err
	}
	return made.Status.Token, nil
}
