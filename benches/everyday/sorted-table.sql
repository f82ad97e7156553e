select * from orders order by o_totalprice, o_orderkey
