//! Set commands, except for unions, intersections and differences.

use super::{NOT_POSITIVE, at_least, is, write_members};
use crate::command::CommandError;
use crate::events::Classes;
use crate::mutation::{Edit, Strings};
use crate::reply::{self, Sink as _};
use crate::store::collections::Type;
use crate::store::commands::sampling::Sample;
use crate::store::commands::{Call, Done};

fn add(call: &mut Call<'_, '_>, key: &[u8], members: &[&[u8]]) -> Result<usize, CommandError> {
    let target = call.target(key, Type::Set)?;
    // Return early if no member is new, because editing a small set copies it. Re-adding existing members is
    // common, for example in sets of cache tags.
    let (set, _) = call.view(target)?;
    if !set.has_index() && members.iter().all(|member| set.score(member).is_some()) {
        return Ok(0);
    }
    let added = call.edit(target, |set| members.iter().filter(|member| set.add(member)).count());
    if added > 0 {
        call.commit(target, "sadd", || Edit::AddMembers(members.iter().copied().collect()));
    }
    Ok(added)
}

pub(crate) fn sadd(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let added = add(call, arguments[0], &arguments[1..])?;
    call.integer(added)
}

pub(crate) fn srem(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let removed = call.remove_members(arguments[0], &arguments[1..], Type::Set)?;
    call.integer(removed)
}

pub(crate) fn smove(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (from, to, member) = (arguments[0], arguments[1], &arguments[2..]);
    let source = call.target(from, Type::Set)?;
    if source.place.is_none() {
        return call.integer(0);
    }
    let is_member = call.view(source)?.0.score(member[0]).is_some();
    call.target(to, Type::Set)?;
    if is_member && from != to {
        call.remove_members(from, member, Type::Set)?;
        add(call, to, member)?;
    }
    call.integer(is_member)
}

pub(crate) fn scard(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.reply_with_length(arguments[0], Type::Set)
}

pub(crate) fn sismember(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let is_member = call.collection(arguments[0], Type::Set)?.0.score(arguments[1]).is_some();
    call.integer(is_member)
}

pub(crate) fn smismember(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (set, out) = call.collection(arguments[0], Type::Set)?;
    reply::list(out.out, arguments.len() - 1);
    arguments[1..].iter().for_each(|member| reply::integer(out.out, set.score(member).is_some().into()));
    Ok(())
}

pub(crate) fn smembers(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (set, out) = call.collection(arguments[0], Type::Set)?;
    out.set(set.len());
    set.members(0..set.len()).for_each(|member| reply::text(out.out, member));
    Ok(())
}

pub(crate) fn sscan(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    call.scan_members(arguments, Type::Set)
}

pub(crate) fn spop(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let count = match arguments {
        [_] => None,
        [_, count] => Some(at_least(0, count, NOT_POSITIVE)?),
        _ => return Err(CommandError::Syntax),
    };
    let sample = Sample::distinct(call, count.unwrap_or(1));
    let target = call.target(arguments[0], Type::Set)?;
    let (set, out) = call.view(target)?;
    let positions = sample.positions(set.len());
    let popped = positions.len();

    // If all members are popped, just delete the key. That avoids sampling, and the replicas don't need the
    // members.
    if popped == set.len() {
        match count {
            Some(_) => out.set(popped),
            None if popped == 0 => out.nil(),
            None => {}
        }
        set.members(0..popped).for_each(|member| reply::text(out.out, member));
        if popped > 0 {
            call.notify(Classes::SET, "spop", target.key);
            call.delete(target.key);
        }
        return Ok(());
    }

    // Replicate the chosen members, because a replica that ran `SPOP` itself would choose different members.
    let members: Strings = positions.filter_map(|position| Some(set.get(position)?.0)).collect();
    call.check_change_size(members.iter().map(<[u8]>::len).sum())?;
    if count.is_some() {
        call.out().set(popped);
    }
    members.iter().for_each(|member| reply::text(call.out().out, member));
    if popped > 0 {
        call.edit(target, |set| members.iter().for_each(|member| _ = set.remove(member)));
        call.commit(target, "spop", || Edit::RemoveMembers(members));
    }
    Ok(())
}

pub(crate) fn srandmember(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    if arguments.len() > 2 {
        return Err(CommandError::Syntax);
    }
    random_members(call, arguments, Type::Set)
}

/// Executes `SRANDMEMBER` or `ZRANDMEMBER`.
pub(super) fn random_members(call: &mut Call<'_, '_>, arguments: &[&[u8]], kind: Type) -> Done {
    let Some(count) = arguments.get(1) else {
        let sample = Sample::distinct(call, 1);
        let (set, out) = call.collection(arguments[0], kind)?;
        out.text_or_nil(sample.positions(set.len()).find_map(|position| Some(set.get(position)?.0)));
        return Ok(());
    };
    let sample = Sample::parse(call, count)?;
    let with_scores = match &arguments[2..] {
        [] => false,
        [option] if is(option, "withscores") => true,
        _ => return Err(CommandError::Syntax),
    };
    let (set, out) = call.collection(arguments[0], kind)?;
    let size = |position| set.get(position).map_or(0, |(member, _)| member.len());
    let positions = sample.check_size(set.len(), size)?.positions(set.len());
    write_members(out, positions.len(), positions.filter_map(|position| set.get(position)), with_scores);
    Ok(())
}
