%% A key-value server with a process for each request.
-module(server).
-export([main/0]).

main() ->
    io:format("~p ~p~n", [rand:uniform(), erlang:system_time()]),
    {ok, Listener} = gen_tcp:listen(8080, [binary, {packet, http_bin}, {active, false}, {reuseaddr, true}]),
    accept(Listener).

accept(Listener) ->
    {ok, Socket} = gen_tcp:accept(Listener),
    spawn(fun() -> serve(Socket) end),
    accept(Listener).

serve(Socket) ->
    case gen_tcp:recv(Socket, 0, 5000) of
        {ok, {http_request, _, {abs_path, Path}, _}} ->
            skip_headers(Socket),
            Body = answer(binary:split(Path, <<"/">>, [global, trim_all])),
            Head = ["HTTP/1.1 200 OK\r\nContent-Length: ", integer_to_list(byte_size(Body)), "\r\n\r\n"],
            gen_tcp:send(Socket, [Head, Body]);
        _ -> ok
    end,
    gen_tcp:close(Socket).

skip_headers(Socket) ->
    case gen_tcp:recv(Socket, 0, 5000) of
        {ok, {http_header, _, _, _, _}} -> skip_headers(Socket);
        _ -> ok
    end.

answer([Key, Value]) ->
    New = "new-" ++ integer_to_list(erlang:unique_integer([positive])),
    ok = file:write_file(New, Value, [sync]),
    ok = file:rename(New, Key),
    <<>>;
answer([Key]) ->
    case file:read_file(Key) of
        {ok, Value} -> Value;
        {error, enoent} -> <<>>
    end.
