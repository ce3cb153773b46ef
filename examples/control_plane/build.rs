fn main() -> Result<(), Box<dyn std::error::Error>> {
    let serde = "#[derive(serde::Serialize, serde::Deserialize)] #[serde(default)]";
    let messages = protox::compile(["plane.proto"], ["."])?;
    Ok(tonic_prost_build::configure().message_attribute(".", serde).compile_fds(messages)?)
}
