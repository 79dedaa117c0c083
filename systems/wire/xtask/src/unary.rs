//! Rewrites the unary calls in tonic's output, so that they use the shared implementation in `wire::unary`.
//!
//! tonic has no option for this, so the rewrite works on the formatted code. It fails if that code has
//! changed shape.

use anyhow::{Context, Result, ensure};

const CLIENT_CALL: &str = "self.inner.unary(req, path, codec).await";
const CLIENT_CODEC: &str = "            let codec = tonic_prost::ProstCodec::default();\n";

const SERVER_CALL: &str = "let res = grpc.unary(method, req).await;";
/// The first and the last line of the match arm that serves a method.
const ARM_START: &str = "#[allow(non_camel_case_types)]";
const ARM_END: &str = "Box::pin(fut)";

/// Rewrites all clients and servers in a generated file.
pub fn share(code: &mut String) -> Result<()> {
    while let Some(call) = code.find(CLIENT_CALL) {
        rewrite_client(code, call).context("unexpected code in a client")?;
    }
    while let Some(call) = code.find(SERVER_CALL) {
        rewrite_server(code, call).context("unexpected code in a server")?;
    }
    ensure!(!code.contains(".unary("), "a unary call was not rewritten");
    Ok(())
}

fn rewrite_client(code: &mut String, call: usize) -> Option<()> {
    code.replace_range(
        call..call + CLIENT_CALL.len(),
        "crate::unary::call(&mut self.inner, req, path).await",
    );
    let codec = code[..call].rfind(CLIENT_CODEC)?;
    code.replace_range(codec..codec + CLIENT_CODEC.len(), "");
    Some(())
}

fn rewrite_server(code: &mut String, call: usize) -> Option<()> {
    let start = code[..call].rfind(ARM_START)?;
    let end = call + code[call..].find(ARM_END)? + ARM_END.len();

    // The arm calls the method as in `<T as Kv>::put(&inner, request)`.
    let (_, path) = code[start..end].split_once("<T as ")?;
    let (_, name) = path.split_once(">::")?;
    let (name, _) = name.split_once('(')?;

    let arm = format!(
        "let settings = crate::unary::Settings {{
                        accepted_encodings: self.accept_compression_encodings,
                        sent_encodings: self.send_compression_encodings,
                        max_request_size: self.max_decoding_message_size,
                        max_response_size: self.max_encoding_message_size,
                    }};
                    crate::unary::serve(&self.inner, settings, req, |inner, request| T::{name}(inner, request))"
    );
    code.replace_range(start..end, &arm);
    Some(())
}
