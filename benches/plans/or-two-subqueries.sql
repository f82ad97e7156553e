select count(*) as orders from orders
where o_custkey in (select c_custkey from customer where c_acctbal < 0)
    or o_orderkey in (select l_orderkey from lineitem where l_quantity = 50)
