//! Rejects a service that is built from an outdated image of another service.
//!
//! The harness builds under its own tags. A Dockerfile that refers to another service's image by name
//! therefore gets the user's last build of it, which may have old code.

use std::collections::BTreeMap;

use serde_json::Value;

use super::engine::Engine;
use super::error::ContainerError;
use super::images::{Image, build_tag, dockerfile};
use super::project::Project;
use super::service::Service;

/// Compares each image that a build uses with the harness's own build of it. Call this after building.
pub(super) fn check(project: &Project, engine: &Engine) -> Result<(), ContainerError> {
    for service in project.services.values() {
        let Some(build) = &service.build else { continue };
        let from_file = || history::read_text(&dockerfile(service)?).ok();
        let Some(text) = build["dockerfile_inline"].as_str().map(str::to_owned).or_else(from_file) else {
            continue;
        };
        for name in used_images(&text, &build["args"]) {
            let mut others = project.services.values().filter(|other| other.name != service.name);
            let Some(base) = others.find(|other| builds(project, other, &name)) else { continue };
            let used = Image::inspect(engine, &name)?;
            let current = Image::inspect(engine, &build_tag(base))?;
            if used.zip(current).is_some_and(|(used, current)| !used.has_contents_of(&current)) {
                return Err(ContainerError::StaleBase {
                    service: service.name.clone(),
                    base: base.name.clone(),
                });
            }
        }
    }
    Ok(())
}

/// True if Compose builds an image with this name for the service.
fn builds(project: &Project, service: &Service, image: &str) -> bool {
    let image = image.trim_end_matches(":latest");
    let has_name = match &service.image {
        Some(own) => own.trim_end_matches(":latest") == image,
        None => {
            ["-", "_"].iter().any(|separator| image == format!("{}{separator}{}", project.name, service.name))
        }
    };
    service.build.is_some() && has_name
}

/// Returns the images in a Dockerfile's `FROM` and `COPY --from` instructions, without its own stages.
/// `arguments` are the build's `args`.
fn used_images(dockerfile: &str, arguments: &Value) -> Vec<String> {
    let mut variables = BTreeMap::new();
    let mut stages = Vec::new();
    let mut images = Vec::new();
    for line in dockerfile.lines() {
        let mut words = line.split_whitespace();
        let instruction = words.next().unwrap_or_default().to_uppercase();
        let (image, stage) = match instruction.as_str() {
            "ARG" => {
                for word in words {
                    let (name, default) = word.split_once('=').unwrap_or((word, ""));
                    variables.insert(name, arguments[name].as_str().unwrap_or(default.trim_matches('"')));
                }
                continue;
            }
            // The name of the stage follows the word `AS`.
            "FROM" => (words.find(|word| !word.starts_with("--")), words.nth(1)),
            "COPY" => (words.find_map(|word| word.strip_prefix("--from=")), None),
            _ => continue,
        };
        if let Some(image) = image.filter(|image| !stages.contains(image)) {
            images.push(substitute(image, &variables));
        }
        stages.extend(stage);
    }
    images
}

fn substitute(word: &str, variables: &BTreeMap<&str, &str>) -> String {
    let mut word = word.to_owned();
    // Go backward, so that `$BASE_TAG` is replaced before `$BASE`.
    for (name, value) in variables.iter().rev() {
        word = word.replace(&format!("${{{name}}}"), value).replace(&format!("${name}"), value);
    }
    word
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn images_are_told_from_stages_and_flags() {
        let dockerfile = "
            ARG BASE=base BASE_TAG=1
            FROM --platform=linux/amd64 python:3 AS app
            from ${BASE}:$BASE_TAG
            COPY --from=app /a /a
            COPY --chown=1 --from=tools /b /b
            FROM app";
        assert_eq!(used_images(dockerfile, &json!({ "BASE_TAG": "2" })), ["python:3", "base:2", "tools"]);
    }
}
