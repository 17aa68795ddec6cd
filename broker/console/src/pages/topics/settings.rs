//! A topic's settings, and changing one.

use maud::html;
use synod_cli::CommandLine;
use synod_client::admin::{ConfigResource, ConfigSource};

use super::{topic_link, topic_page};
use crate::pages::settings::{change_with, table, value_field};
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Field, Tone};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.query().required("name")?;
    let admin = request.admin().await?;
    admin.topic(name).await?;
    let settings = admin.documented_settings(&ConfigResource::Topic(name.into())).await?;
    let target = topic_link("topic-settings", name) + "&";
    let body = table(&request, settings, Some((&target, ConfigSource::Topic)));
    let fields = html! {
        (Field::new("setting", "Setting").placeholder("retention.ms").required().text())
        (value_field(""))
    };
    let form = ui::form(&request, topic_link("topic-settings", name), "Save", fields);
    let tools = html! {
        (ui::button(&request, topic_link("topic-delete", name), "Delete topic", Tone::Bad))
        (ui::dialog(&request, "Change a setting", form))
    };
    Ok(topic_page(name, "topic-settings", body).tools(tools).into())
}

pub(crate) async fn change(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let command = |verb: &str, text| CommandLine::new("topic alter").arg(name).option(verb, text);
    change_with(&request, &command, topic_link("topic-settings", name)).await
}
